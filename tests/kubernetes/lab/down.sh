#!/usr/bin/env bash
# Stops the lab and deletes its state. The logs remain until the next start.
set -euo pipefail
. "$(dirname "$0")/lab.sh"

if is_up; then
  init="$(cat "$LAB/init.pid")"
  kill -KILL "$init"
  wait_for "the end of the node" test ! -d "/proc/$init"
fi
ip link delete "$LINK" 2>/dev/null || true
groups_are_gone() {
  local folder remaining=0
  for folder in $(hierarchies); do
    [ -d "$folder/$GROUP" ] || continue
    find "$folder/$GROUP" -depth -type d -exec rmdir {} + 2>/dev/null || remaining=1
  done
  return "$remaining"
}
wait_for "the end of the control groups" groups_are_gone
rm -rf "$LAB"/{run,var,volumes,configuration,init.pid,init.namespace}
