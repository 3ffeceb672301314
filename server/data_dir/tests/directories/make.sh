#!/usr/bin/env bash
# Generates the data directories of older etcd versions that the tests of this crate import. For each there are two files:
#   <name>.tar.gz  the directory, as a real etcd left it
#   <name>.txt     the state that this etcd shows, after a restart on a copy of the directory
# Usage: make.sh [NAME...]; without names, all are generated. The older versions are built from their Go modules.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../../../scripts/environment.sh"
reference=$("$here/../../../../tests/reference/build.sh")
scratch=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$scratch"' EXIT
cd "$scratch"

# build VERSION: sets bin.
build() { bin="$("$root/tests/reference/older.sh" "$1")"; }

# start NAME DIRECTORY [FLAGS]: starts the member m1 or m2, and sets pid.
start() {
  local port=29380 name=$1 directory=$2
  shift 2
  [ "$name" = m1 ] || port=29390
  "$bin/server" --name "$name" --data-dir "$directory" --log-level fatal --snapshot-count 40 --initial-cluster "$cluster" \
    --initial-advertise-peer-urls "http://127.0.0.1:$port" --listen-peer-urls "http://127.0.0.1:$port" \
    --advertise-client-urls "http://127.0.0.1:$((port + 1))" --listen-client-urls "http://127.0.0.1:$((port + 1))" "$@" &
  pid=$!
}

cluster=m1=http://127.0.0.1:29380
user=()
ctl() { "$reference/etcdctl" --endpoints=http://127.0.0.1:29381 "${user[@]}" "$@"; }
wait_ready() { until ctl endpoint health >/dev/null 2>&1; do sleep 0.1; done; }
stop() {
  kill "-$1" "$pid"
  wait "$pid" || true
} 2>/dev/null

# Writes what a database and a log of etcd can contain.
write_history() {
  local number lease gone
  for number in $(seq 1 60); do ctl put "key$((number % 17))" "value $number"; done
  ctl del key1 key13 --range
  printf '\nput both 1\nput key2 again\ndel key3\n\n\n' | ctl txn
  for number in 1 2; do
    lease=$(ctl lease grant "${number}00000000" | cut -d' ' -f2)
    ctl put "leased$number" "$number" --lease="$lease"
  done
  gone=$(ctl member add gone --learner --peer-urls=http://127.0.0.1:29398 | sed -n 's/^Member *\([0-9a-f]*\) added.*/\1/p')
  ctl member remove "$gone"
  ctl member add learner --learner --peer-urls=http://127.0.0.1:29399
  ctl compact 45
  ctl put key16 "after the compaction"
  ctl role add reader
  ctl role grant-permission reader read key --prefix=true
  ctl user add root:secret
  ctl user add eve:word
  ctl user grant-role root root
  ctl user grant-role eve reader
  ctl auth enable
  user=(--user root:secret)
}

# Kills the member while clients write.
kill_under_load() {
  local number writers=()
  for number in 1 2 3; do
    while ctl put "load$number" "$RANDOM" && ctl lease grant 1000000; do :; done >/dev/null 2>&1 &
    writers+=($!)
  done
  sleep 2
  stop KILL
  wait "${writers[@]}" || true
}

describe() {
  local item
  ctl endpoint hashkv | sed -E 's/.*, (.*), .*/hash \1/'
  ctl get key --write-out=fields | sed -n 's/^"Revision" : /revision /p'
  ctl member list | sort | awk -F', ' '{ print "member " $1 ($6 == "true" ? " without" : " with") " a vote" }'
  for item in $(ctl lease list | tail -n +2 | sort); do
    ctl lease timetolive "$item" --keys |
      sed -E 's/lease ([0-9a-f]+) granted with TTL\(([0-9]+)s\).*keys\(\[(.*)\]\)/lease \1 of \2 s: \3/'
  done
  ctl role list | sed 's/^/role /'
  for item in $(ctl user list); do ctl user get "$item" | sed -nE "s/^Roles: ?/user $item: /p"; done
  ctl auth status | sed -nE 's/^AuthRevision: /auth revision /p'
}

# pack NAME DIRECTORY: stores a directory. Leaves a copy in "copy".
pack() {
  # tar recognises the preallocated space only after this copy.
  cp --recursive --sparse=always "$2" copy
  tar --create --sparse --exclude='*.tmp' --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --directory copy member |
    gzip -9n >"$here/$1.tar.gz"
}

# record NAME DIRECTORY: stores the directory of the only member, and what etcd shows of a copy.
record() {
  pack "$1" "$2"
  start m1 copy
  wait_ready
  describe >"$here/$1.txt"
  stop TERM
}

killed() {
  build "$1"
  start m1 data
  wait_ready
  write_history
  kill_under_load
}

make_3.5-killed() {
  killed 3.5.36
  record 3.5-killed data
}

make_3.6-killed() {
  killed 3.6.17
  record 3.6-killed data
}

# An upgrade after which the new version has not taken a snapshot yet.
make_3.5-then-3.6() {
  killed 3.5.36
  build 3.6.17
  start m1 data
  wait_ready
  ctl put upgraded yes
  stop TERM
  record 3.5-then-3.6 data
}

make_3.5-restored() {
  build 3.5.36
  start m1 data
  wait_ready
  write_history
  ctl snapshot save snapshot.db
  stop TERM
  "$bin/etcdutl" snapshot restore snapshot.db --data-dir restored --name m1 --initial-cluster "$cluster" \
    --initial-advertise-peer-urls http://127.0.0.1:29380
  record 3.5-restored restored
}

# Versions 3.5.1 to 3.5.19 never change a member in the database, so that a promoted member stays a learner there.
make_3.5-promoted() {
  local learner first
  build 3.5.16
  start m1 data
  first=$pid
  wait_ready
  learner=$(ctl member add m2 --learner --peer-urls=http://127.0.0.1:29390 | sed -n 's/^Member *\([0-9a-f]*\) added.*/\1/p')
  cluster+=,m2=http://127.0.0.1:29390
  start m2 second --initial-cluster-state existing
  until ctl member promote "$learner"; do sleep 0.2; done
  ctl put key value
  describe >"$here/3.5-promoted.txt"
  stop KILL
  pid=$first
  stop KILL
  pack 3.5-promoted data
}

[ $# -gt 0 ] || set -- 3.5-killed 3.6-killed 3.5-then-3.6 3.5-restored 3.5-promoted
for name in "$@"; do
  (
    trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
    mkdir "$name"
    cd "$name"
    "make_$name"
  ) >&2
done
