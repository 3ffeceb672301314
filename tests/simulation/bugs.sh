#!/usr/bin/env bash
# Tests that tests can fail: injects the bugs in bugs/ into a copy of the source. For each bug, runs the simulations of the seeds
# from 1 on until one fails. Prints a table with the results. Fails if a bug is not found, or causes an unexpected error.
#   tests/simulation/bugs.sh [BUG...]
#   tests/simulation/bugs.sh --check   only checks that all bugs can be added
#   METASTORE_BUG_SEEDS                maximum number of simulations for each bug (10000)
# A bug is a patch for the source of the members. It begins with a description, a line with `options:` if the simulations need any, and
# the line `error:` with a regular expression for the expected error. All bugs are compiled into one binary. So a patch must only have an
# effect if the expression HAS_BUG is true, which means that the variable METASTORE_BUG has its name.
# A bug in code that is not simulated has a line `test:` instead of `options:`. This is a command that runs unit or cluster tests from
# the root of the repository. It must pass without the bug, and fail with it with the expected error.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"

bugs="$root/tests/simulation/bugs"
seeds="${METASTORE_BUG_SEEDS:-10000}"
copies="$METASTORE_CACHE/simulation"
target="$CARGO_TARGET_DIR/bugs"
binary="$target/simulation/metastore-simulation"
# Which check fails first depends on the seed. So `error:` can contain these words: for clients that have read old data or lost a lease
# or lock, for lists and watches that do not match the history of the store, and for members that have different data or do not serve
# clients.
READS='is not linearizable|ended early|exists after|own a lock|overtaken|former leader'
HISTORY='a list at revision|an event is missing|received|events are not'
DATA='different data|not within|not ended within|has failed|a panic'
# A member's own assertion can find any bug before the checks do.
ASSERTION='invariant violated'

main() {
  if [ "${1:-}" = --check ]; then check; return; fi
  local all bug
  [ $# -gt 0 ] || mapfile -t all < <(list_bugs)
  [ $# -gt 0 ] || set -- "${all[@]}"
  for bug in "$@"; do
    [ -f "$bugs/$bug.patch" ] || die "there is no bug $bug in $bugs"
  done
  mkdir -p "$copies"
  exec 9>"$copies/source.lock"
  if command -v flock >/dev/null; then flock 9; fi
  errors="$(mktemp -d)"
  trap 'rm -rf "$errors"' EXIT
  table=$'| bug | found | error | seed | seconds |\n|---|---|---|---|---|\n'
  failed=0 max_seed=0
  run_simulations "$@"
  run_tests "$@"
  printf '%s' "$table"
  echo "soak: $# bugs, $failed of them not found as expected; the others within $max_seed seeds"
  [ "$failed" -eq 0 ]
}

list_bugs() { basename --suffix=.patch "$bugs"/*.patch; }

# select_bugs simulation|test BUG...: prints those of the bugs that are found in this way.
select_bugs() {
  local bug kind
  for bug in "${@:2}"; do
    if [ -n "$(header "$bug" test)" ]; then kind="test"; else kind=simulation; fi
    if [ "$kind" = "$1" ]; then echo "$bug"; fi
  done
}

run_simulations() {
  local bug selected source="$copies/source"
  selected="$(select_bugs simulation "$@")"
  [ -n "$selected" ] || return 0
  copy_source simulation "$source"
  CARGO_TARGET_DIR="$target" "$source/scripts/cargo.sh" build --quiet --profile simulation --locked --package metastore-simulation 9>&-
  for bug in $selected; do find_by_simulation "$bug"; done
}

# The copy shares the target directory like any other clone, so only the crates with bugs and their dependents are compiled.
run_tests() {
  local bug selected source="$copies/tested-source"
  selected="$(select_bugs test "$@")"
  [ -n "$selected" ] || return 0
  copy_source test "$source"
  for bug in $selected; do find_by_test "$bug" "$source"; done
}

# add_bugs simulation|test DIRECTORY [OPTION...]: git must not look for a repository above the directory, because then it would ignore the files.
add_bugs() {
  local all bug
  mapfile -t all < <(list_bugs)
  for bug in $(select_bugs "$1" "${all[@]}"); do
    sed "s/HAS_BUG/std::env::var_os(\"METASTORE_BUG\").is_some_and(|bug| bug == \"$bug\")/g" "$bugs/$bug.patch"
  done | GIT_CEILING_DIRECTORIES="$(dirname "$2")" git -C "$2" apply --allow-empty "${@:3}"
}

# header BUG NAME: prints the values of the lines with this name before the patch.
header() { sed -n -e '/^diff /q' -e "s/^$2: //p" "$bugs/$1.patch"; }

expected_error() { header "$1" error | sed -e "s/READS/$READS/" -e "s/HISTORY/$HISTORY/" -e "s/DATA/$DATA/"; }

check() {
  local bug kind
  for kind in simulation test; do
    add_bugs "$kind" "$root" --check || die "the source has changed, so a bug cannot be added; change its patch in $bugs, too"
  done
  for bug in $(list_bugs); do
    [ -n "$(header "$bug" error)" ] || die "$bugs/$bug.patch does not say which error is expected"
    grep --quiet '^+.*HAS_BUG' "$bugs/$bug.patch" || die "$bugs/$bug.patch does not use HAS_BUG"
  done
  echo "$(list_bugs | wc -l) bugs can be added to the source"
}

# copy_source simulation|test DIRECTORY: copies the tracked files, with all bugs of this kind. Files that are the same stay unchanged,
# because cargo recognises changes by the modification time.
copy_source() {
  local source="$2"
  mkdir -p "$source" "$errors/source"
  git -C "$root" ls-files -z | tar --create --directory "$root" --null --files-from - |
    tar --extract --touch --directory "$errors/source"
  add_bugs "$1" "$errors/source"
  local file
  while IFS= read -r -d '' file; do
    [ -e "$errors/source/$file" ] || rm -f "$source/$file"
  done < <(cd "$source" && find . -type f -print0)
  while IFS= read -r -d '' file; do
    cmp --silent "$errors/source/$file" "$source/$file" && continue
    mkdir -p "$(dirname "$source/$file")"
    mv -f "$errors/source/$file" "$source/$file"
  done < <(cd "$errors/source" && find . \( -type f -o -type l \) -print0)
  rm -rf "$errors/source"
}

# find_by_simulation BUG: runs simulations with a bug until one fails, and adds a row to the table.
find_by_simulation() {
  local bug="$1" options seed error started="$SECONDS" found=NO
  read -ra options < <(header "$bug" options; echo)
  [[ "${options[*]}" == *--conditions* ]] || options+=(--faults)
  seed="$(METASTORE_BUG="$bug" run_until_failure "${options[@]}")"
  if [ -z "$seed" ]; then
    error=none
  elif ! "$binary" --seed="$seed" "${options[@]}" >/dev/null; then
    error="the seed also fails without the bug"
  elif error="$(grep -Eo --max-count=1 "($ASSERTION|$(expected_error "$bug")).{0,100}" "$errors/$seed")"; then
    found=yes max_seed=$((seed > max_seed ? seed : max_seed))
  else
    head -n 40 "$errors/$seed" >&2
    error="an unexpected error"
  fi
  add_row "$bug" "$found" "$error" "${seed:--}" $((SECONDS - started))
}

# find_by_test BUG SOURCE: runs the tests that a bug names, without and with it, and adds a row to the table.
find_by_test() {
  local bug="$1" command error started="$SECONDS" found=NO output="$errors/output"
  command="$(header "$bug" test)"
  if ! (cd "$2" && bash -c "$command") >"$output" 2>&1 9>&-; then
    error="the tests also fail without the bug"
  elif (cd "$2" && METASTORE_BUG="$bug" bash -c "$command") >"$output" 2>&1 9>&-; then
    error=none
  elif error="$(grep -Eo --max-count=1 "($(header "$bug" error)).{0,100}" "$output")"; then
    found=yes
  else
    error="an unexpected error"
  fi
  [ "$found" = yes ] || tail -n 40 "$output" >&2
  add_row "$bug" "$found" "$error" - $((SECONDS - started))
}

# add_row BUG FOUND ERROR SEED SECONDS
add_row() {
  [ "$2" = yes ] || failed=$((failed + 1))
  local row
  row="| $1 | $2 | $(head -n 1 <<<"$3" | tr '|' /) | $4 | $5 |"
  table+="$row"$'\n'
  say "$row"
}

# run_until_failure OPTION...: prints the first seed with an error, or nothing. The error is in $errors/SEED.
run_until_failure() {
  rm -f "$errors"/[0-9]*
  # With `--seeds`, the binary would also search for the smallest failure. The exit code 255 ends xargs, and cat waits for the
  # simulations that still run.
  # shellcheck disable=SC2016
  seq "$seeds" | xargs -P "$(nproc)" -I{} bash -c 'if "${@:2}" >/dev/null 2>"$1"; then rm "$1"; else exit 255; fi' - \
    "$errors/{}" "$binary" --seed={} "$@" 2>/dev/null 9>&- | cat || true
  find "$errors" -name '[0-9]*' -printf '%f\n' | sort -n | head -n 1
}

main "$@"
