#!/usr/bin/env bash
# Runs one case, for run.sh:
#   tests/kubernetes/case.sh SUITE DIRECTORY NAME [FLAG...]
# SUITE is the test binary, which gets the flags. Prints one line with the result, the duration, and the longest time without a
# successful write, which is marked ABOVE THE GOAL if it missed the goal, and what else the case has measured. The line is also
# appended to DIRECTORY/times. If the case fails, its complete output is printed first. The case uses the Kubernetes of
# DIRECTORY/kubeconfig-$LAB_NUMBER.
set -euo pipefail
suite="$1" directory="$2" name="$3"; shift 3
export E2E_KUBECONFIG="$directory/kubeconfig-$LAB_NUMBER"

output="$directory/$name" started="$SECONDS" result=ok
# Each wait in a case has its own timeout. This one catches hung processes.
timeout --foreground --kill-after=10s 45m "$suite" --exact "$name" "$@" >"$output" 2>&1 || result=FAILED
duration="$((SECONDS - started))"

reason="$(sed -n 's/^test .* \.\.\. ignored, //p' "$output")"
if [ -n "$reason" ]; then
  result="not run, since it $reason"
elif ! grep -q '^test result: ok\. 1 passed' "$output"; then
  # The test binary also succeeds if no case has this name.
  result=FAILED
fi
# A case can measure several pauses. A pause that misses its goal is reported before a longer one that was allowed.
pauses="$(sed -n 's/.*: \(at most [0-9.]* s without a write.*\); [0-9]* writes$/\1/p' "$output" | sort --key=3,3g)"
pause="$(grep ABOVE <<<"$pauses" | tail --lines=1)" || pause="$(tail --lines=1 <<<"$pauses")"
cost="$(sed -n 's/.*cost: \(each of .*\)/\1/p; s/.*measured: //p' "$output")"
[ "$result" != FAILED ] || { cat "$output"; echo "the case ran with LAB_NUMBER=$LAB_NUMBER"; }
printf '%5s s  %s: %s%s%s\n' "$duration" "$name" "$result" "${pause:+, $pause}" "${cost:+, $cost}" |
  tee --append "$directory/times"
[ "$result" != FAILED ]
