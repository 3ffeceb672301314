#!/usr/bin/env bash
# Runs make targets in order, and then prints the duration of each, even after a failure:
#   scripts/phases.sh TARGET...
# Several targets in one argument run at the same time. The output of each appears when its command has ended.
set -euo pipefail
cd "$(dirname "$0")/.."
times=()
print_durations() { printf '%5s s  %s\n' "${times[@]}" >&2; }
trap print_durations EXIT
for phase in "$@"; do
  started="$SECONDS" result=0
  read -ra arguments <<<"$phase"
  [ ${#arguments[@]} -eq 1 ] || arguments+=(--jobs --output-sync=line)
  make --no-print-directory "${arguments[@]}" || result=$?
  times+=("$((SECONDS - started))" "make $phase")
  [ "$result" -eq 0 ] || exit "$result"
done
