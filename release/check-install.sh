#!/usr/bin/env bash
# Installs the member of the last commit with `cargo install --git`, as a user without a checkout does, and lets it serve a client.
# It uses no cached library, so it compiles RocksDB, too.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
ENDPOINT=http://127.0.0.1:23790 PEER=http://127.0.0.1:23791
scratch="$(mktemp -d)" member=''
trap '[ -z "$member" ] || kill "$member"; wait; rm -rf "$scratch"' EXIT

"$root/scripts/install-build-tools.sh"
etcdctl=("$("$root/tests/reference/build.sh")/etcdctl" --endpoints "$ENDPOINT" --dial-timeout=60s --command-timeout=60s)
commit="$(git -C "$root" rev-parse HEAD)"
cd "$scratch"
env -u ROCKSDB_LIB_DIR -u JEMALLOC_OVERRIDE -u CARGO_TARGET_DIR \
  cargo install --locked --git "file://$root" --rev "$commit" --root "$scratch" metastore
bin/metastore --log-outputs member.log --listen-client-urls "$ENDPOINT" --advertise-client-urls "$ENDPOINT" \
  --listen-peer-urls "$PEER" --initial-advertise-peer-urls "$PEER" --initial-cluster "default=$PEER" &
member=$!
"${etcdctl[@]}" put greeting hello >/dev/null && [ "$("${etcdctl[@]}" get --print-value-only greeting)" = hello ] ||
  die "the installed member does not work: $(tail -n 5 member.log)"
echo "soak: the installed member works"
