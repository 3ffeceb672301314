#!/usr/bin/env bash
# Runs make targets in order, and then prints the duration of each, even after a failure:
#   scripts/phases.sh TARGET...
set -euo pipefail
cd "$(dirname "$0")/.."
times=()
print_durations() { printf '%5s s  %s\n' "${times[@]}" >&2; }
trap print_durations EXIT
for target in "$@"; do
  started="$SECONDS" result=0
  make --no-print-directory "$target" || result=$?
  times+=("$((SECONDS - started))" "make $target")
  [ "$result" -eq 0 ] || exit "$result"
done
