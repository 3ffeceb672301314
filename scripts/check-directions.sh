#!/usr/bin/env bash
# Checks that crates depend on each other only in the directions of docs/architecture.md.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
cd "$root"

workspace=.
failed=0
must_not() {
  local crate="$1" tree; shift
  tree="$(cargo tree --quiet --manifest-path "$workspace/Cargo.toml" --locked --edges normal --prefix none --format '{p}' --package "$crate")" ||
    die "cargo could not list the dependencies of $crate"
  grep -q "^$crate v" <<<"$tree" || die "cargo listed nothing for $crate"
  for forbidden in "$@"; do
    # A rule with a misspelt or former name could never fail.
    grep -qx "name = \"$forbidden\"" "$workspace/Cargo.lock" || die "a rule for $crate names the unknown crate $forbidden"
    if grep -q "^$forbidden v" <<<"$tree"; then
      echo "forbidden dependency: $crate depends on $forbidden" >&2
      failed=1
    fi
  done
}
only_used_by() {
  local dependency="$1" crate="$2"
  lists() { grep -qE "^$dependency(\.workspace)? = (\{|\"|true)" "$1"; }
  lists "$crate/Cargo.toml" || die "a rule is outdated: $crate does not list $dependency"
  while read -r manifest; do
    [ "$manifest" = "$crate/Cargo.toml" ] && continue
    if lists "$manifest"; then
      echo "forbidden dependency: $manifest lists $dependency, which only $crate may use" >&2
      failed=1
    fi
  done < <(find . -mindepth 2 \( -name '.?*' -o -name target \) -prune -o -name Cargo.toml -print | sed 's,^\./,,')
}
for crate in metastore-engine metastore-mvcc metastore-state-machine metastore-wal; do must_not "$crate" tokio tonic openraft; done
must_not metastore-metrics tokio prometheus
must_not metastore-bbolt tokio tonic openraft
must_not metastore-etcd-wal tokio tonic openraft metastore-engine
must_not metastore-snapshot tokio tonic openraft
must_not metastore-watch tonic openraft
must_not metastore-peer openraft metastore-mvcc metastore-state-machine
must_not metastore-transport metastore openraft metastore-engine metastore-api
must_not metastore-grpc tonic metastore-engine metastore-node metastore-api
must_not metastore-mvcc metastore-state-machine metastore-raft
must_not metastore-state-machine metastore-raft metastore-watch metastore-node
must_not metastore-raft metastore-node metastore-api
must_not metastore-node metastore-api
must_not metastore-proxy metastore metastore-engine metastore-raft metastore-node metastore-api openraft
must_not metastore-data-dir metastore metastore-node metastore-api clap
must_not metastore-concurrency metastore metastore-api metastore-node metastore-proto
workspace=operator
for crate in metastore-crd metastore-plan; do must_not "$crate" tokio tonic kube-client; done
must_not metastore-crd metastore-plan
must_not metastore-archive kube-client metastore-crd metastore-plan
must_not kubectl-metastore tonic metastore-proto
if grep -qx 'name = "aws-lc-sys"' operator/Cargo.lock; then
  echo "forbidden dependency: the operator's workspace has AWS-LC beside ring" >&2
  failed=1
fi
workspace=.
only_used_by rocksdb server/engine
only_used_by openraft server/raft
[ "$failed" -eq 0 ] && echo "all dependencies have the documented directions"
exit "$failed"
