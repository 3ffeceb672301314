#!/usr/bin/env bash
# Runs the commands of the pages below, one after another in one shell, like a reader who pastes them into a terminal. The shell
# starts in an empty directory, and in a network without other servers. Also checks that both languages have the same commands.
#
# The commands are all blocks of the language `sh`. A comment in the line before a block excludes it, and must give the reason:
#   <!-- not tested: REASON -->
# METASTORE_BIN selects another program than the debug build. With --build, the script only builds and installs what it needs.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"
pages=(getting-started operations)
MAX_SECONDS=300
[ "${*:---build}" = --build ] || die "usage: test-pages.sh [--build]"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

# tested_commands PAGE: prints the page with an empty line in the place of each line that is not to be executed, so that the shell
# reports the line numbers of the page.
tested_commands() {
  awk '
    function complain(text) { print FILENAME ":" FNR ": " text >"/dev/stderr"; failed = 1 }
    excluded && !/^ *```sh$/ { complain("no block of shell commands follows the comment"); excluded = 0 }
    !inside && /<!-- *not tested/ {
      excluded = 1
      if (!/^ *<!-- not tested: [^ ].* -->$/) complain("expected <!-- not tested: REASON -->")
    }
    /^ *```/ {
      if (/```(bash|shell|console)/) complain("blocks of shell commands begin with ```sh")
      inside = !inside; runs = inside && /```sh$/ && !excluded; excluded = 0
      print ""; next
    }
    { print runs ? $0 : "" }
    END { if (excluded) complain("no block of shell commands follows the comment"); exit failed }
  ' "$1"
}

# all_commands PAGE: prints all shell commands of the page, and why some are excluded, without comments and indentation.
# shellcheck disable=SC2016 # the backquotes are Markdown's
all_commands() {
  sed -n '/<!-- not tested/p; /^ *```sh$/,/^ *```$/p' "$1" | sed -E 's/(^| )#( .*|$)//; s/^ +//; s/ +$//; /^$/d'
}

for page in "${pages[@]}"; do
  for language in en zh; do
    mkdir -p "$scratch/docs/$language"
    tested_commands "docs/$language/$page.md" >"$scratch/docs/$language/$page.md"
  done
  diff -U1 --label "docs/en/$page.md" --label "docs/zh/$page.md" <(all_commands "docs/en/$page.md") <(all_commands "docs/zh/$page.md") >&2 ||
    die "the commands of $page.md differ between the languages"
  grep -q '[^ ]' "$scratch/docs/en/$page.md" || die "docs/en/$page.md has no commands to test"
done

command -v ip >/dev/null || install_packages "a network for the commands of the pages" iproute2
if [ -z "${METASTORE_BIN:-}" ]; then
  # The same build as for the cluster tests.
  "$root/scripts/cargo.sh" test "${server_packages[@]}" --test start_and_stop --no-run
  METASTORE_BIN="$CARGO_TARGET_DIR/debug/metastore"
fi
reference="$(tests/reference/build.sh)"
[ $# -eq 0 ] || exit 0

mkdir "$scratch/bin" "$scratch/work"
ln -s "$(realpath "$METASTORE_BIN")" "$scratch/bin/metastore"
ln -s "$reference/etcd" "$reference/etcdctl" "$reference/etcdutl" "$scratch/bin/"

cat >"$scratch/shell" <<'END'
set -Eeuo pipefail
ip link set lo up
report() {
  local code=$? frame
  # The line of the command, and if it is in a function, that of the caller.
  for ((frame = 1; frame < ${#BASH_SOURCE[@]} - 1; frame++)); do
    echo "${BASH_SOURCE[frame]#../}:${BASH_LINENO[frame - 1]}: exit code $code"
  done >../failed
}
trap 'report 2>/dev/null' ERR
PS4='+ ${BASH_SOURCE#../}:$LINENO: '
# As in a terminal, each program in the background has its own process group.
set -mx
for page; do . "../docs/en/$page.md"; done
END

say "running the commands of: ${pages[*]}"
code=0 as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(--user --map-root-user)
# When the shell ends, the kernel ends all programs that it has started, because they share its process namespace.
(cd "$scratch/work" && exec env -i HOME="$scratch" LC_ALL="$LC_ALL" PATH="$scratch/bin:$PATH:/usr/sbin:/sbin" \
  timeout --signal=KILL "$MAX_SECONDS" unshare "${as_root[@]}" --net --pid --fork --kill-child --mount-proc \
  bash ../shell "${pages[@]}") </dev/null >"$scratch/output" 2>&1 || code=$?
[ "$code" -ne 0 ] || { echo "the commands of the pages work one after another: ${pages[*]}"; exit 0; }

{
  tail -n 5 "$scratch"/work/*.log || true
  echo "==> output of the commands"
  tail -n 40 "$scratch/output"
  cat "$scratch/failed" || true
} >&2 2>/dev/null
if [ "$code" -eq 137 ]; then die "the last command above did not end within $MAX_SECONDS seconds"; fi
die "a command of the pages failed"
