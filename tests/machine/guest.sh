#!/bin/sh
# The first process of the virtual machine of run.sh. Its arguments are the cases.
# shellcheck shell=dash
URL=http://127.0.0.1:2379
POD=/sys/fs/cgroup/pod
MIB=1048576

fail() {
  echo "FAILED: $*"
  tail -n 20 /tmp/log
  ls -l /data/member/member/log
  exit 1
}

# wait_until COMMAND...: repeats it for three minutes, while the server runs.
wait_until() {
  local deadline=$(($(date +%s) + 180))
  until "$@" >/dev/null 2>&1; do
    kill -0 "$server" 2>/dev/null || fail "the server has ended before: $*"
    [ "$(date +%s)" -lt "$deadline" ] || fail "timed out: $*"
    sleep 1
  done
}

# launch CORES COMMAND...: starts it in a group below $POD, like a container.
launch() {
  (
    echo 0 >$POD/container/cgroup.procs
    export GOMAXPROCS="$1" LD_PRELOAD=/cores.so
    shift
    exec "$@"
  ) >>/tmp/log 2>&1 &
  server=$!
}

# start CORES BINARY FLAG...: starts a member, and waits until it is healthy.
start() {
  launch "$@" --data-dir /data/member --listen-client-urls $URL --advertise-client-urls $URL --listen-peer-urls http://127.0.0.1:2380
  wait_until wget -qO- $URL/health
}

stop() { kill -9 "$server"; wait "$server" 2>/dev/null; }
discard() { stop; rm -r /data/member; }
status_kib() { awk -v name="$1:" '$1 == name { print $2 }' "/proc/$server/status"; }
metric() { wget -qO- $URL/metrics | awk -v name="$1" '$1 == name { printf "%.0f", $2 }'; }
call() { curl --silent --fail-with-body --max-time 60 "$URL/v3/$1" --data "$2"; }
put() { call kv/put '{"key":"more"}'; }
count() { call kv/range '{"key":"load","range_end":"loae","count_only":true}' | grep -o '"count":"[0-9]*"'; }
load() { curl --no-progress-meter --fail-early --parallel --parallel-immediate --parallel-max 64 --config "$1" || fail "the load"; }

# measure_idle CORES BINARY: sets the anonymous memory of an empty member, and of a proxy for it.
measure_idle() {
  start "$1" "$2"
  sleep 3
  member_kib=$(status_kib RssAnon)
  local member=$server
  launch "$1" "$2" grpc-proxy start --endpoints 127.0.0.1:2379 --listen-addr 127.0.0.1:23790 --data-dir /tmp/proxy
  wait_until wget -qO- http://127.0.0.1:23790/health
  proxy_kib=$(status_kib RssAnon)
  stop
  server=$member
  discard
}

case_idle() {
  for cores in 2 16 64 256; do
    measure_idle $cores etcd
    etcd_kib=$member_kib etcd_proxy_kib=$proxy_kib
    measure_idle $cores metastore
    echo "soak: $cores cores, anonymous KiB: empty member $member_kib (etcd $etcd_kib), proxy $proxy_kib (etcd $etcd_proxy_kib)"
    [ "$member_kib" -le "$etcd_kib" ] && [ "$proxy_kib" -le "$etcd_proxy_kib" ] || fail "more memory than etcd"
  done
}

case_load() {
  echo 256M >$POD/container/memory.max
  for cores in 2 256; do
    start $cores metastore
    load /load
    peak=$(status_kib VmHWM) required=$(($(metric metastore_memory_required_bytes) / 1024))
    anonymous=$((peak - $(status_kib RssFile) - $(status_kib RssShmem)))
    echo "soak: $cores cores under load, limit of 256 MiB, KiB: peak $peak, of which anonymous $anonymous; required $required"
    [ "$peak" -le "$required" ] || fail "metastore_memory_required_bytes is too low"
    [ "$anonymous" -le $((${on_two_cores:=$anonymous} * 3 / 2)) ] || fail "more than 1.5 times the memory of two cores"
    grep -q 'AnonHugePages: *0 kB' "/proc/$server/smaps_rollup" || fail "the member has huge pages"
    discard
  done
  start 2 metastore --transparent-huge-pages
  ! grep -q 'AnonHugePages: *0 kB' "/proc/$server/smaps_rollup" || fail "--transparent-huge-pages has no effect"
}

has_budget() { [ $(($(metric metastore_response_budget_bytes) / MIB)) -eq "$1" ]; }

# change_limit FILE VALUE MIB: the budget for responses must become MIB.
change_limit() {
  echo "$2" >"$POD/$1"
  wait_until has_budget "$3"
}

case_limits() {
  of_machine=$(awk '/^MemTotal/ { print int($2 / 4096) }' /proc/meminfo)
  start 2 metastore
  has_budget "$of_machine" || fail "the budget for responses is not a quarter of the machine's memory"
  required=$(metric metastore_memory_required_bytes)
  change_limit container/memory.max 1G 256
  change_limit container/memory.high 512M 128
  change_limit memory.max 256M 64
  [ "$(metric metastore_memory_required_bytes)" -le $((required - 50 * MIB)) ] || fail "the caches have not shrunk"
  change_limit memory.max max 128
  change_limit container/memory.high max 256
  change_limit container/memory.max max "$of_machine"
  echo "soak: budgets follow the machine, memory.max, memory.high and the parent group, down and up"
}

# The member is paused, so that it releases nothing meanwhile.
fill_disk() {
  kill -STOP "$server"
  for size in 64M 8M 1M; do
    while /bin/fallocate -l $size "$(mktemp /data/filler.XXXXXX)"; do :; done
  done
  for size in 64k 4k; do
    dd if=/dev/zero of="$(mktemp /data/filler.XXXXXX)" bs=$size
    sync
  done
  kill -CONT "$server"
} 2>/dev/null

is_rejected() { put | grep -q 'no space left on device'; }

survive_full_disk() {
  start 2 metastore
  awk '/^next/ && ++requests == 200 { exit } 1' /load >/tmp/short-load
  load /tmp/short-load
  keys=$(count) || fail "a read"
  # The log has prepared its next segment.
  wait_until sh -c '! ls /data/member/member/log/*.tmp'
  fill_disk
  wait_until is_rejected
  call kv/deleterange '{"key":"more"}' >/dev/null || fail "a deletion on a full $1"
  # The other program also takes what the member has released. Then a deletion may have to wait.
  fill_disk
  call kv/deleterange '{"key":"more"}' >/dev/null
  [ "$(count)" = "$keys" ] || fail "a read on a full $1"
  rm /data/filler.*
  sync
  wait_until put
  stop
  start 2 metastore
  [ "$(count)" = "$keys" ] || fail "keys are lost"
  echo "soak: on a full $1 reads and a deletion succeed, puts resume, and a restart finds all keys"
}

case_xfs() { survive_full_disk XFS; }
case_btrfs() { mount -t btrfs /dev/vdb /data && survive_full_disk btrfs; }

[ $$ -eq 1 ] && [ "$0" = /init ] || { echo "this script erases files and powers off; only run.sh may start it" >&2; exit 1; }
# If the setup fails, the kernel panics and qemu exits.
set -e
export PATH=/bin
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
for module in /modules/*; do insmod "$module" || echo "continuing without $module"; done
ip link set lo up
mkdir -p $POD/container
echo +memory >/sys/fs/cgroup/cgroup.subtree_control
echo +memory >$POD/cgroup.subtree_control
echo "soak: Linux $(uname -r), transparent huge pages: $(cat /sys/kernel/mm/transparent_hugepage/enabled)"
set +e
failed=
grep -qF '[always]' /sys/kernel/mm/transparent_hugepage/enabled || failed=" kernel"
for name in "$@"; do
  (mount -t xfs /dev/vda /data && "case_$name") || failed="$failed $name"
  echo 1 >$POD/cgroup.kill
  until grep -q 'populated 0' $POD/cgroup.events; do sleep 1; done
  for limit in memory.max container/memory.max container/memory.high; do echo max >$POD/$limit; done
  rm -rf /data/* /tmp/*
  while umount /data 2>/dev/null; do :; done
done
if [ -z "$failed" ]; then echo "all cases have passed"; else echo "failed:$failed"; fi
# Waits until the console has sent everything.
stty sane
poweroff -f
