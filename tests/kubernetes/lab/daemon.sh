#!/usr/bin/env bash
# Kills, pauses, continues or starts a daemon of the lab's node, such as kubelet or containerd:
#   tests/kubernetes/lab/daemon.sh kill|pause|continue|start NAME
set -euo pipefail
. "$(dirname "$0")/lab.sh"
[ $# -eq 2 ] || die "usage: daemon.sh kill|pause|continue|start NAME"
name="$2"
send() { in_node kill "-$1" "$(cat "$LAB/run/$name.pid")"; }
has_ended() { ! send 0; }
case "$1" in
  # Until the process has ended, its successor could not open the same ports.
  kill) send KILL; wait_for "the end of $name" has_ended ;;
  pause) send STOP ;;
  continue) send CONT ;;
  start) mapfile -d '' -t command <"$LAB/run/$name.command" && start "$name" "${command[@]}" ;;
  *) die "unknown action: $1" ;;
esac
