#!/usr/bin/env bash
# Builds `server` and `etcdutl` of an older etcd from its Go modules, once per machine, and prints their directory:
#   tests/reference/older.sh VERSION
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
. "$root/scripts/go.sh"
[[ $# -eq 1 && "$1" =~ ^3\.[0-9]+\.[0-9]+$ ]] || die "usage: older.sh VERSION, such as 3.6.17"

bin="$METASTORE_CACHE/older-etcd/$1"
mkdir -p "$bin"
cd "$bin"
# If two test runs start at the same time, the second one waits and uses the binaries of the first.
exec 9>.lock
if command -v flock >/dev/null; then flock 9; fi

if [ ! -x server ] || [ ! -x etcdutl ]; then
  need_go "building an older etcd"
  say "building etcd $1"
  rm -f go.mod go.sum
  "$go" mod init older >&2
  "$go" get go.etcd.io/etcd/{server,etcdutl}/v3@v"$1" >&2
  GOGC=400 CGO_ENABLED=0 "$go" build -trimpath -buildvcs=false -ldflags "-s -w" -o . go.etcd.io/etcd/{server,etcdutl}/v3 >&2
fi
echo "$bin"
