#!/usr/bin/env bash
# Installs etcd's client in cargo's directory for binaries, which rustup has added to PATH. It keeps an existing etcdctl.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/go.sh"

directory="${CARGO_HOME:-$HOME/.cargo}/bin"
if ! command -v etcdctl >/dev/null && [ ! -e "$directory/etcdctl" ]; then
  # The tests use the same build.
  cache="$METASTORE_CACHE/reference"
  mkdir -p "$cache"
  build_go "$root/tests/reference/etcd" etcdctl go.etcd.io/etcd/etcdctl/v3
  install -D "$cache/etcdctl" "$directory/etcdctl"
fi
path="$(command -v etcdctl)" || die "etcdctl is in $directory; please add this directory to PATH"
say "etcdctl is $path"
