#!/usr/bin/env bash
# Runs the long tests in order. Each line of list.txt has the form "description | command". Writes results.md with the date,
# the commit, the duration and the result of each test. The result is in the lines of the output that begin with "soak: ".
#   SOAK=<pattern>           runs only the matching lines; the report keeps the results of the others
#   METASTORE_SEED           seed of the random tests; by default a new one
#   METASTORE_SOAK_SECONDS   duration of open-ended tests (600)
#   METASTORE_SOAK_SEEDS     number of simulated clusters (100000)
set -uo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
cd "$root" || exit 1

report="$here/results.md"
commit="$(git rev-parse --short=12 HEAD)"
git diff --quiet HEAD -- . ':!tests/soak/results.md' || commit="$commit, changed"
rows="$(mktemp)"
output="$(mktemp)"
trap 'rm -f "$rows" "$output"' EXIT
failed=0 selected=0

# Random tests have fixed seeds everywhere else.
export METASTORE_SEED="${METASTORE_SEED:-$SRANDOM}"
export PROPTEST_RNG_SEED="$METASTORE_SEED"

# Keeps the result of an earlier run, if there is one.
previous_result() { [ ! -f "$report" ] || grep -F "| $1 |" "$report"; }

while IFS='|' read -r name command; do
  read -r name <<<"$name"
  if [ -n "${SOAK:-}" ] && ! grep -qE "$SOAK" <<<"$name"; then
    previous_result "$name" >>"$rows"
    continue
  fi
  selected=$((selected + 1))
  say "soak: $name (METASTORE_SEED=$METASTORE_SEED)"
  started="$(date +%s)"
  if bash -c "$command" </dev/null >"$output" 2>&1; then result="passed"; else result="FAILED with METASTORE_SEED=$METASTORE_SEED"; failed=1; fi
  seconds="$(($(date +%s) - started))"
  # In the first of these lines, the test binary prints the test's name before the result.
  summary="$(sed -n -E 's/^(test [^ ]+ \.\.\. )?soak: //p' "$output" | paste -sd ';' | sed 's/;/; /g; s/|/\//g')"
  # The first lines contain the error, the following ones the backtrace.
  [ "$result" = passed ] || { grep -a -A 5 -E '(^---- |Error: )' "$output" | head -n 60; tail -n 20 "$output"; } >&2
  say "$result after $seconds s: $summary"
  echo "| $(date -u +'%Y-%m-%d %H:%M') | $commit | $name | $seconds s | $result${summary:+: $summary} |" >>"$rows"
done < <(sed -e '/^#/d' -e '/^$/d' "$here/list.txt")
[ "$selected" -gt 0 ] || die "no line of $here/list.txt matches SOAK=${SOAK:-}"

{
  echo "# Soak"
  echo
  echo "The last result of each long test (\`make soak\`; times in UTC). \`tests/soak/list.txt\` contains the commands."
  echo
  echo "| date | commit | test | duration | result |"
  echo "|---|---|---|---|---|"
  cat "$rows"
} >"$report"
exit "$failed"
