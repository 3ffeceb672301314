#!/usr/bin/env bash
# Stops the lab and deletes its state. The logs remain until the next start.
set -euo pipefail
. "$(dirname "$0")/lab.sh"

if is_up; then
  init="$(cat "$LAB/init.pid")"
  kill -KILL "$init"
  wait_for "the node to exit" test ! -d "/proc/$init"
fi
ip link delete "$LINK" 2>/dev/null || true
remove_cgroups() {
  local hierarchy remaining=0
  for hierarchy in $(hierarchies); do
    [ -d "$hierarchy/$GROUP" ] || continue
    find "$hierarchy/$GROUP" -depth -type d -exec rmdir {} + 2>/dev/null || remaining=1
  done
  return "$remaining"
}
wait_for "the cgroups to be removed" remove_cgroups
rm -rf "${LAB:?}"/{run,var,volumes,configuration,init.pid,init.namespace}
