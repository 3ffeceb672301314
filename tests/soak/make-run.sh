#!/usr/bin/env bash
# Tests `make run` with each engine, or with those in the arguments, and prints how long it takes until etcdctl is served.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
[ $# -gt 0 ] || set -- memory rocksdb

etcdctl="${ETCDCTL:-$("$root/tests/reference/build.sh")/etcdctl}"
# A member on the default address may be running.
clients=http://127.0.23.79:2379 peers=http://127.0.23.79:2380
scratch="$(mktemp -d)" group=""
stop() { [ -z "$group" ] || { kill -- "-$group" 2>/dev/null && wait "$group"; } || true; }
trap 'stop; rm -rf "$scratch"' EXIT

for engine in "$@"; do
  # The build for the memory engine must not use these.
  without=()
  if [ "$engine" = memory ]; then without=(CXX=false LIBCLANG_PATH=/nonexistent); fi
  started="$SECONDS"
  setsid env "${without[@]}" make --directory "$root" run ENGINE="$engine" \
    ARGS="--data-dir $scratch/$engine --listen-client-urls $clients --advertise-client-urls $clients --listen-peer-urls $peers" &
  group=$!
  until "$etcdctl" --endpoints "$clients" put greeting hello >/dev/null 2>&1; do
    kill -0 "$group" 2>/dev/null || die "make run ENGINE=$engine has exited"
    [ $((SECONDS - started)) -lt 7200 ] || die "make run ENGINE=$engine does not serve clients after two hours"
    sleep 1
  done
  [ "$("$etcdctl" --endpoints "$clients" get greeting --print-value-only)" = hello ] || die "the member has lost the key"
  echo "soak: $engine serves after $((SECONDS - started)) s"
  stop
done
