#!/usr/bin/env bash
# Stands in for `ssh [root@]HOST COMMAND...`. It reads all of its input before the command starts.
set -euo pipefail
host="${1#root@}"
host="${host/#10.0.0./m}"
exec 3<>"/dev/tcp/$host/22"

call="$(mktemp -d /.pages/shell/ssh.XXXXXX)"
echo "${*:2}" >"$call/command"
if [ -t 0 ]; then touch "$call/in"; else cat >"$call/in"; fi
echo "$call" >&3
read -r code <&3
cat "$call/out"
cat "$call/error" >&2
exit "$code"
