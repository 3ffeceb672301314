#!/usr/bin/env bash
# Generates etcd-<version>.db.gz, a snapshot of an older etcd cluster, and etcd-<version>.txt, a transcript of that version's own tools:
# each command, then its output. The case `snapshot::older_versions` restores the snapshot and replays the commands. Run once for each
# version: make.sh 3.5.36 3.6.17
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../../scripts/environment.sh"
. "$here/../../../scripts/go.sh"
need_go "building an older etcd"
scratch=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$scratch"' EXIT

build() {
  mkdir -p "$scratch/$1/bin"
  (cd "$scratch/$1" && "$go" mod init older && "$go" get go.etcd.io/etcd/{server,etcdctl,etcdutl}/v3@v"$1" &&
    CGO_ENABLED=0 "$go" build -o bin go.etcd.io/etcd/{server,etcdctl,etcdutl}/v3) >&2
}

start() {
  local names=(m1 m2 m3) cluster="" index
  for index in 0 1 2; do cluster+="${names[index]}=http://127.0.0.1:2938$index,"; done
  for index in 0 1 2; do
    server --name "${names[index]}" --data-dir "${names[index]}" --initial-cluster "${cluster%,}" --log-level error \
      --initial-advertise-peer-urls "http://127.0.0.1:2938$index" --listen-peer-urls "http://127.0.0.1:2938$index" \
      --advertise-client-urls "http://127.0.0.1:2937$index" --listen-client-urls "http://127.0.0.1:2937$index" &
  done
  until ctl endpoint health --cluster 2>/dev/null; do sleep 0.2; done
}

ctl() { etcdctl --endpoints=http://127.0.0.1:29370 "$@"; }

write_history() {
  local number lease
  for number in $(seq 1 60); do ctl put "key$((number % 17))" "value $number"; done
  ctl del key1 key13
  printf '\nput both 1\nput key2 again\ndel key3\n\n\n' | ctl txn
  for number in 1 2; do
    lease=$(ctl lease grant 100000000 | cut -d' ' -f2)
    ctl put "leased$number" "$number" --lease="$lease"
  done
  ctl compact 45
  ctl put key16 "after the compaction"
  ctl del both
  ctl role add reader
  ctl role grant-permission reader read key --prefix=true
  ctl role grant-permission reader readwrite a
  ctl user add root:secret
  ctl user add eve:word
  ctl user grant-role root root
  ctl user grant-role eve reader
  ctl auth enable
}

# Drops the fields that depend on the cluster or on the time rather than on the data.
stable_fields() { grep -vE '^("(ClusterID|MemberID|RaftTerm|Endpoint|TTL|HashRevision)" :.*)?$'; }
record() {
  echo "> $*"
  ctl --user root:secret "$@" | stable_fields
}

write_transcript() {
  local fields=--write-out=fields revision lease
  echo "# etcd $1"
  echo "> snapshot status $fields"
  etcdutl snapshot status snapshot.db "$fields"
  for revision in 45 60 0; do
    record get a z --rev="$revision" "$fields"
    # At the compaction revision a member returns a cached hash from before the compaction.
    [ "$revision" = 45 ] || record endpoint hashkv --rev="$revision" "$fields"
  done
  record lease list "$fields"
  for lease in $(ctl --user root:secret lease list | tail -n +2); do record lease timetolive "$lease" --keys "$fields"; done
  record user list
  record user get eve
  record role list
  record role get reader
  record auth status
}

for version in "$@"; do
  build "$version"
  cd "$scratch/$version"
  PATH="$PWD/bin:$PATH"
  start
  write_history
  ctl --user root:secret snapshot save snapshot.db
  write_transcript "$version" >"$here/etcd-${version%.*}.txt"
  gzip -9n <snapshot.db >"$here/etcd-${version%.*}.db.gz"
  jobs -p | xargs kill
  wait || true
done
