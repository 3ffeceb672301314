#!/usr/bin/env bash
# Checks that dependencies between crates follow the layering in docs/architecture.md.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
cd "$root"

workspace=.
failed=0
forbid() {
  local crate="$1" tree; shift
  tree="$(cargo tree --quiet --manifest-path "$workspace/Cargo.toml" --locked --edges normal --prefix none --format '{p}' --package "$crate")" ||
    die "cargo could not list the dependencies of $crate"
  grep -q "^$crate v" <<<"$tree" || die "cargo listed nothing for $crate"
  for forbidden in "$@"; do
    # A rule with a misspelt or outdated name could never fail.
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
for crate in metastore-engine metastore-mvcc metastore-state-machine metastore-wal; do forbid "$crate" tokio tonic openraft; done
forbid metastore-metrics tokio
forbid metastore-files tokio metastore-proto
forbid metastore-past tokio clap metastore-engine
forbid metastore-bbolt tokio tonic openraft
forbid metastore-etcd-wal tokio tonic openraft metastore-engine
forbid metastore-snapshot tokio tonic openraft
forbid metastore-watch tonic openraft
forbid metastore-peer openraft metastore-mvcc metastore-state-machine
forbid metastore-transport metastore openraft metastore-engine metastore-api
forbid metastore-grpc tonic metastore-engine metastore-node metastore-api
forbid metastore-mvcc metastore-state-machine metastore-raft
forbid metastore-state-machine metastore-raft metastore-watch metastore-node
forbid metastore-raft metastore-node metastore-api
forbid metastore-node metastore-api
forbid metastore-proxy metastore metastore-engine metastore-raft metastore-node metastore-api openraft
forbid metastore-switch metastore-engine metastore-raft openraft
for crate in metastore-backup metastore-repair; do forbid "$crate" metastore metastore-api clap; done
for crate in metastore-data-dir metastore-migration metastore-change-archive; do
  forbid "$crate" metastore metastore-node metastore-api clap
done
forbid metastore-data-dir metastore-migration metastore-change-archive
forbid metastore-concurrency metastore metastore-api metastore-node metastore-proto
workspace=operator
for crate in metastore-crd metastore-plan; do forbid "$crate" tokio tonic kube-client; done
forbid metastore-crd metastore-plan
forbid metastore-archive kube-client metastore-crd metastore-plan
forbid kubectl-metastore tonic metastore-proto
if grep -qx 'name = "aws-lc-sys"' operator/Cargo.lock; then
  echo "forbidden dependency: the operator's workspace has AWS-LC in addition to ring" >&2
  failed=1
fi
workspace=.
only_used_by rocksdb server/engine
only_used_by openraft server/raft
[ "$failed" -eq 0 ] && echo "all dependencies follow the documented layering"
exit "$failed"
