#!/usr/bin/env bash
# Records what the real member of each released commit writes and returns, for server/tests/released.rs:
#   tests/released/record.sh COMMIT...
# The directory of a commit gets:
#   rocksdb.tar.gz, memory.tar.gz   a data directory after SIGKILL: a flushed state, and further changes only in the log
#   snapshot.db.gz                  a snapshot file
#   rocksdb.txt, memory.txt, snapshot.txt
#                                   JSON requests, each followed by the response of the released member on a copy of this data
#   names.txt                       subcommands, flags, metrics and make targets
# Needs curl, jq, ip and unprivileged user namespaces.
set -euo pipefail
shopt -s inherit_errexit
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"

CLIENT_URL=http://127.0.0.1:2379
# These flags determine the IDs. The test restores snapshots with the same flags.
IDENTITY=(--name=m1 --initial-cluster=m1=http://127.0.0.1:2380 --initial-advertise-peer-urls=http://127.0.0.1:2380)

main() {
  [ $# -gt 0 ] || die "usage: record.sh COMMIT..."
  # In its own network namespace, the member can use fixed ports.
  if [ "$1" != --isolated ]; then
    "$here/build.sh" "$@" >/dev/null
    exec unshare --user --map-root-user --net "$0" --isolated "$("$root/tests/reference/build.sh")" "$@"
  fi
  reference="$2"
  ip link set lo up
  scratch="$(mktemp -d)"
  trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$scratch"' EXIT
  cd "$scratch"
  for release in "${@:3}"; do
    binary="$("$here/build.sh" "$release")/metastore"
    mkdir -p "$here/$release"
    for engine in rocksdb memory; do record_directory; done
    record_snapshot
    list_names | sort -u >"$here/$release/names.txt"
  done
}

# start DIRECTORY [FLAG...]: starts the member, and sets pid.
start() {
  : >log
  "$binary" "${IDENTITY[@]}" --data-dir="$1" --storage-engine="$engine" --bcrypt-cost=4 "${@:2}" \
    --listen-peer-urls=http://127.0.0.1:2380 --listen-client-urls="$CLIENT_URL" --advertise-client-urls="$CLIENT_URL" 2>>log &
  pid=$!
  until grep -q 'ready to serve client requests' log; do
    kill -0 "$pid" || die "the member has exited: $(tail log)"
    sleep 0.1
  done
}

stop() {
  kill "-$1" "$pid"
  wait "$pid" || true
} 2>/dev/null

ctl() { "$reference/etcdctl" --endpoints="$CLIENT_URL" "${user[@]}" "$@"; }

write_flushed_changes() {
  local number learner
  user=() token=""
  for number in $(seq 1 20); do ctl put "key$((number % 6))" "value $number"; done
  ctl del key4
  printf '\nput both 1\nput key2 again\ndel key3\n\n\n' | ctl txn
  printf 'bytes \0\1\377' | ctl put binary
  for number in 1 2; do put_with_lease "$number"; done
  learner="$(ctl member add gone --learner --peer-urls=http://127.0.0.1:2381 | sed -n 's/^Member *\([0-9a-f]*\) added.*/\1/p')"
  ctl member remove "$learner"
  ctl compact 12 --physical
  ctl role add reader
  ctl role grant-permission reader read key --prefix=true
  ctl user add root:secret
  ctl user add eve:former
  ctl user grant-role root root
  ctl user grant-role eve reader
  ctl auth enable
  user=(--user root:secret)
}

write_logged_changes() {
  request auth/authenticate '{"name":"root","password":"secret"}'
  ctl put key0 "only in the log"
  put_with_lease 3
  ctl lease revoke 2
  printf 'value("both") = "1"\n\nput both 2\nput key4 back\n\nput both wrong\n\n' | ctl txn
  ctl del key1 key3 --range
  ctl compact 20
  ctl role add writer
  ctl role grant-permission writer readwrite both
  ctl user add token --no-password
  ctl user grant-role token writer
  ctl user passwd eve --interactive=false <<<word
  request maintenance/alarm "{\"action\":\"ACTIVATE\",\"alarm\":\"NOSPACE\",\"memberID\":\"$(member_id)\"}"
}

# put_with_lease ID: the lease lasts for years.
put_with_lease() {
  request lease/grant "{\"ID\":$1,\"TTL\":${1}00000000}"
  ctl put "leased$1" "$1" --lease="$1"
}

# request PATH BODY [STATUS]: prints a request and its response, which must have this status or 200. Later requests use the token of the
# last authentication.
request() {
  local status
  status="$(curl --silent --show-error --noproxy '*' --output response --write-out '%{http_code}' \
    ${token:+--header "Authorization: $token"} --data "$2" "$CLIENT_URL/v3/$1")"
  [ "$status" = "${3:-200}" ] || die "$1 $2 has the status $status: $(cat response)"
  echo "/v3/$1 $2"
  echo "$status $(jq --compact-output . response)"
  if [ "$1" = auth/authenticate ]; then token="$(jq --raw-output '.token // empty' response)"; fi
}

# Prints the id of the member that has sent the last response.
member_id() { jq --raw-output .header.member_id response; }

# Reads all state, and then changes it.
request_everything() {
  local all='"key":"AA==","range_end":"AA=="' key0='"key":"a2V5MA=="' both='"key":"Ym90aA=="' name number revision
  token=""
  request kv/range "{$key0}" 400
  request auth/authenticate '{"name":"eve","password":"former"}' 400
  request auth/authenticate '{"name":"eve","password":"word"}'
  request kv/range "{$key0}"
  request kv/range "{$both}" 403
  request auth/authenticate '{"name":"root","password":"secret"}'
  revision="$(jq --raw-output .header.revision response)"
  request kv/range "{$all,\"revision\":19}" 400
  for number in $(seq 20 "$revision"); do request kv/range "{$all,\"revision\":$number}"; done
  for name in maintenance/hashkv cluster/member/list lease/leases auth/status auth/user/list auth/role/list; do request "$name" '{}'; done
  for number in 1 2 3; do request lease/timetolive "{\"ID\":$number,\"keys\":true}"; done
  for name in root eve token; do request auth/user/get "{\"name\":\"$name\"}"; done
  for name in reader writer; do request auth/role/get "{\"role\":\"$name\"}"; done
  request maintenance/alarm '{}'
  request kv/put "{$key0}" 429
  request maintenance/alarm "{\"action\":\"DEACTIVATE\",\"alarm\":\"NOSPACE\",\"memberID\":\"$alarmed_member\"}"
  request kv/put "{$key0,\"prev_kv\":true}"
  request lease/revoke '{"ID":1}'
  request kv/range "{$all}"
}

state_files() { find data/member/state -name '*.sst' -o -name '*.dump' | sort; }

record_directory() {
  local flushed
  rm -rf data copy
  start data --raft-log-retention-bytes=1
  write_flushed_changes >/dev/null
  stop TERM
  start data
  flushed="$(state_files)"
  write_logged_changes >/dev/null
  alarmed_member="$(member_id)"
  ctl snapshot save snapshot.db >/dev/null 2>log.etcdctl || die "$(cat log.etcdctl)"
  stop KILL
  [ "$(state_files)" = "$flushed" ] || die "the member has flushed changes that should be only in the log"
  # tar recognises the preallocated space only after this copy. RocksDB's LOG describes the machine, and is never read.
  cp --recursive --sparse=always data copy
  tar --create --sparse --exclude='LOG*' --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --directory copy member |
    gzip -9n >"$here/$release/$engine.tar.gz"
  record_responses copy "$engine"
}

record_snapshot() {
  rm -rf restored
  gzip -9n <snapshot.db >"$here/$release/snapshot.db.gz"
  "$binary" snapshot restore snapshot.db "${IDENTITY[@]}" --data-dir=restored --storage-engine="$engine" >&2
  record_responses restored snapshot
}

# record_responses DIRECTORY NAME
record_responses() {
  start "$1"
  request_everything >"$here/$release/$2.txt"
  stop TERM
}

list_names() {
  local file
  list_command "$binary" metastore
  # A release that has this tool has a file for it.
  if has_file server/src/command/etcdutl.rs; then
    ln -sf "$binary" etcdutl
    list_command ./etcdutl etcdutl
  fi
  # Tests of the release compare these files with its binaries.
  for file in operator/help/{metastore-operator,metastore-archive,kubectl-metastore}.txt; do
    if has_file "$file"; then show "$file" | list_flags; fi
  done
  show docs/en/metrics.md docs/en/monitoring.md |
    sed -nE 's/^\| `([a-z_]+)`[^|]*\| (counter|gauge|histogram) .*/metric \1/p; s/^\| `(metastore_operator_[a-z_]+)` .*/metric \1/p'
  show Makefile | sed -nE 's/^([a-z][a-z0-9-]*):.*/make \1/p'
}

has_file() { git -C "$root" cat-file -e "$release:$1" 2>/dev/null; }
show() { git -C "$root" show "${@/#/$release:}"; }

# list_command BINARY NAME [SUBCOMMAND...]: prints a command, its flags, and the same for its subcommands.
list_command() {
  local help name
  help="$("$1" "${@:3}" --help 2>&1)"
  list_flags "${*:2}" <<<"$help"
  # A release can list a command of etcd only to say that it lacks it.
  for name in $(sed -nE '/Not part of MetaStore/d; /^Commands:/,/^[A-BD-Z]/s/^  ([a-z][a-z-]*) .*/\1/p' <<<"$help"); do
    if [ "$name" != help ]; then list_command "$@" "$name"; fi
  done
}

# list_flags [COMMAND]: prints each command and its flags for the output of --help. By default the usage names the command.
list_flags() {
  awk -v given="${1:-}" '
    BEGIN { if (given) print command = given }
    !given && sub(/^Usage: /, "") { sub(/ [[<-].*/, ""); sub(/^kubectl /, "kubectl-"); print command = $0 }
    /^  (-[a-zA-Z], |    )?--[a-z]/ { match($0, /--[a-z0-9.-]*[a-z0-9]/); print command, substr($0, RSTART, RLENGTH) }'
}

main "$@"
