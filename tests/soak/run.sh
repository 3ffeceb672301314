#!/usr/bin/env bash
# Runs the long tests in order. Each line of list.txt has the form "description | command". Writes results.md with the date,
# the commit, the duration and the result of each test. The result is in the lines of the output that begin with "soak: ".
# The report has the first of them, if it is short. All are printed, and the whole output is kept in $METASTORE_CACHE/soak.
# After an interruption, the same command continues with the interrupted test, unless the code has changed.
#   SOAK=<pattern>           runs only the matching lines; the report keeps the results of the others
#   SOAK_PART=2/7            runs only the second of every seven of these lines
#   METASTORE_SEED           seed of the random tests; by default a new one
#   METASTORE_SOAK_SECONDS   duration of open-ended tests (600)
#   METASTORE_SOAK_SEEDS     number of simulated clusters (100000)
set -uo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
cd "$root" || exit 1

report="$here/results.md"
max_summary_length=120
commit="$(git rev-parse --short=12 HEAD)"
git diff --quiet HEAD -- . ':!tests/soak/results.md' || commit="$commit, changed"
output="$(mktemp)"
trap 'rm -f "$output"' EXIT
# A test that handles Ctrl-C would otherwise be recorded as failed.
trap 'exit 130' INT

IFS=/ read -r part parts <<<"${SOAK_PART:-1/1}"
[[ "$part/$parts" =~ ^[1-9][0-9]*/[1-9][0-9]*$ && "$part" -le "$parts" ]] || die "SOAK_PART must be like 2/7, not $SOAK_PART"
tests="$(sed -e '/^#/d' -e '/^$/d' "$here/list.txt")"
names="$(sed 's/ *|.*//' <<<"$tests")"
selected="$(grep -E -- "${SOAK:-}" <<<"$names" | sed -n "$part~${parts}p")"
[ -n "$selected" ] || die "no line of $here/list.txt matches SOAK=${SOAK:-} SOAK_PART=$part/$parts"

# Lists the finished tests of a run with this code and these settings, until the run is complete.
mkdir -p "$METASTORE_CACHE/soak"
code=(-- . ':!*.md')
progress="$METASTORE_CACHE/soak/$({ git ls-files --stage "${code[@]}"; git diff "${code[@]}"
  echo "$root $selected ${METASTORE_SEED:-} ${METASTORE_SOAK_SECONDS:-} ${METASTORE_SOAK_SEEDS:-}"; } | sha256sum | cut -c1-16)"
[ ! -s "$progress" ] || say "resuming an interrupted run; to start again, delete $progress"
touch "$progress"

# Random tests have fixed seeds everywhere else.
export METASTORE_SEED="${METASTORE_SEED:-$SRANDOM}"
export PROPTEST_RNG_SEED="$METASTORE_SEED"

# record NAME ROW: replaces the row of a test in the report.
record() {
  local name
  {
    echo "# Soak"
    echo
    echo "The last result of each long test (\`make soak\`; times in UTC). \`tests/soak/list.txt\` contains the commands," \
      "and a run keeps their output in \`\$METASTORE_CACHE/soak\`."
    echo
    echo "| date | commit | test | duration | result |"
    echo "|---|---|---|---|---|"
    while read -r name; do
      if [ "$name" = "$1" ]; then echo "$2"; else grep -asF "| $name |" "$report"; fi
    done <<<"$names"
  } >"$report.$$"
  mv "$report.$$" "$report"
}

# show_failure: prints the errors without their backtraces.
show_failure() {
  grep -a -A 5 -E '(^---- |Error: | panicked at )' "$output" | head -n 60
  tail -n 20 "$output"
}

# summarize RESULTS: prints the first line for the report. A part of a line would lack its context, so a long one is left out.
summarize() {
  local first="${1%%$'\n'*}"
  if [ "${#first}" -gt "$max_summary_length" ]; then return; fi
  if [ "$first" != "$1" ]; then first+="; …"; fi
  echo "${first//|//}"
}

while IFS='|' read -r name command; do
  read -r name <<<"$name"
  if ! grep -qxF -- "$name" <<<"$selected" || grep -qxF -e "passed: $name" -e "FAILED: $name" "$progress"; then continue; fi
  say "soak: $name (METASTORE_SEED=$METASTORE_SEED)"
  started="$(date +%s)"
  if bash -c "$command" </dev/null >"$output" 2>&1; then result="passed"; else result="FAILED with METASTORE_SEED=$METASTORE_SEED"; fi
  seconds="$(($(date +%s) - started))"
  # In the first of these lines, the test binary prints the test's name before the result.
  results="$(sed -n -E 's/^(test [^ ]+ \.\.\. )?soak: //p' "$output")"
  summary="$(summarize "$results")"
  [ "$result" = passed ] || show_failure >&2
  say "$result after $seconds s${results:+:$'\n'$results}"
  log="$METASTORE_CACHE/soak/${name//[^[:alnum:]]/-}.${result%% *}.log"
  cp "$output" "$log" && say "the whole output is in $log"
  record "$name" "| $(date -u +'%Y-%m-%d %H:%M') | $commit | $name | $seconds s | $result${summary:+: $summary} |"
  echo "${result%% *}: $name" >>"$progress"
done <<<"$tests"

# A failure before an interruption counts, too.
failures="$(grep '^FAILED' "$progress")"
rm "$progress"
[ -z "$failures" ] || die "some tests have failed:"$'\n'"$failures"
