#!/usr/bin/env bash
# Builds the programs with which MetaStore is compared: etcd, etcdctl and etcdutl, in the versions of the go.mod files next to this
# script; `build.sh benchmark` also builds etcd's benchmark client. Lists the metrics that etcd's alert rules and dashboards select
# (mixin.txt). The results are in
#   ${METASTORE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/metastore}/reference/
# and are rebuilt only if a go.mod or go.sum changes. Prints this directory.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
. "$here/../../scripts/environment.sh"
. "$here/../../scripts/go.sh"
[ $# -eq 0 ] || [ "$*" = benchmark ] || die "usage: build.sh [benchmark]"
cache="$METASTORE_CACHE/reference"
mkdir -p "$cache"

# If two test runs start at the same time, the second one waits and uses the programs of the first.
exec 9>"$cache/.lock"
if command -v flock >/dev/null 2>&1; then flock 9; fi

# list_mixin <module>: lists the metrics that the etcd-mixin in this module selects
list_mixin() {
  local hash module
  hash=$(cat "$here"/mixin/{go.mod,go.sum,main.go} | sha256sum | cut -d' ' -f1)
  if [ -s "$cache/mixin.txt" ] && [ "$(cat "$cache/.mixin.stamp" 2>/dev/null)" = "$hash $1" ]; then return 0; fi
  need_go "reading the etcd-mixin"
  say "reading the etcd-mixin ($1)"
  # With the flags of build_go, Go reuses the standard library that it has compiled for etcd.
  (cd "$here/mixin" && "$go" mod download "$1" && module=$("$go" list -m -f '{{.Dir}}' "$1") &&
    CGO_ENABLED=0 "$go" run -trimpath . "$module/contrib/mixin" >"$cache/.mixin.new") ||
    die "the mixin could not be read; the messages above are Go's"
  mv "$cache/.mixin.new" "$cache/mixin.txt"
  echo "$hash $1" >"$cache/.mixin.stamp"
}

build_go "$here/etcd" etcd go.etcd.io/etcd/server/v3
build_go "$here/etcd" etcdctl go.etcd.io/etcd/etcdctl/v3
build_go "$here/etcd" etcdutl go.etcd.io/etcd/etcdutl/v3
if [ $# -gt 0 ]; then build_go "$here/benchmark" benchmark go.etcd.io/etcd/v3/tools/benchmark; fi
list_mixin go.etcd.io/etcd/v3@v3.7.3
echo "$cache"
