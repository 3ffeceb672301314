#!/usr/bin/env bash
# Runs the loads for which a release is optimised: those of `make bench` that resemble Kubernetes, at a fifth of their size.
#   release/train.sh MEMBER
# LOAD_BIN selects a load generator that is already built.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
member="${1:?usage: train.sh MEMBER}"

# Parts of names in benches/load/src/loads.rs.
CLUSTER_LOADS=("put, 1 client" "put, 100 clients" "Kubernetes' txn" "range of one key, linearizable, 100 clients, mutual TLS")
# The code for these loads does not depend on the number of members.
MEMBER_LOADS=("page of 1 000" "lease keepalive" "1 000 watchers of 100 keys" "(1.2 GB)")

reference="$("$root/tests/reference/build.sh" benchmark)"
[ -n "${LOAD_BIN:-}" ] || "$root/scripts/cargo.sh" build --locked --release --package metastore-load
work="$(mktemp -d "${TMPDIR:-/tmp}/metastore-training.XXXXXX")"
trap 'rm -rf "$work"' EXIT

# run_loads MEMBERS LOAD...
run_loads() {
  local loads=("${@:2}")
  "${LOAD_BIN:-$CARGO_TARGET_DIR/release/metastore-load}" --target metastore --metastore "$member" --stop-gracefully \
    --etcd "$reference/etcd" --benchmark "$reference/benchmark" --data "$work" \
    --members "$1" --runs 1 --scale 0.2 "${loads[@]/#/--only=}" >/dev/null
}

run_loads 1 "${CLUSTER_LOADS[@]}" "${MEMBER_LOADS[@]}"
run_loads 3 "${CLUSTER_LOADS[@]}"
