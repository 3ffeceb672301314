# Sourced by the lab's scripts. Defines the directories of the node, and how to run commands in it.
# shellcheck disable=SC2034 # for the callers
. "$(dirname "${BASH_SOURCE[0]}")/../../../scripts/environment.sh"
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
PATH="$PATH:/usr/sbin:/sbin"

# Labs with different numbers can run at the same time. Each has its own files, network link and cgroups.
LAB_NUMBER="${LAB_NUMBER:-0}"
case "$LAB_NUMBER" in
  0) LAB="${LAB:-$METASTORE_CACHE/kubernetes/lab}" LINK=metastore-lab ;;
  [1-9]) LAB="$METASTORE_CACHE/kubernetes/lab-$LAB_NUMBER" LINK="metastore-lab-$LAB_NUMBER" ;;
  *) die "LAB_NUMBER must be a digit, not $LAB_NUMBER" ;;
esac
GROUP="$LINK"
# The prefixes of the addresses on the link.
LINK_IPV4="10.210.$LAB_NUMBER" LINK_IPV6="fd10:21$LAB_NUMBER"

# Addresses of this machine, the node, its pods and its services. LAB_NETWORK selects their IP families.
case "${LAB_NETWORK:-ipv4}" in
  ipv4) HOSTS=$LINK_IPV4.1/30 NODES=$LINK_IPV4.2/30 PODS=10.244.0.0/24 SERVICES=10.96.0.0/16 API_SERVICE=10.96.0.1 ;;
  ipv6) HOSTS=$LINK_IPV6::1/64 NODES=$LINK_IPV6::2/64 PODS=fd10:244::/64 SERVICES=fd10:96::/112 API_SERVICE=fd10:96::1 ;;
  dual)
    HOSTS=$LINK_IPV4.1/30,$LINK_IPV6::1/64 NODES=$LINK_IPV4.2/30,$LINK_IPV6::2/64
    PODS=10.244.0.0/24,fd10:244::/64 SERVICES=10.96.0.0/16,fd10:96::/112 API_SERVICE=10.96.0.1
    ;;
  *) die "LAB_NETWORK must be ipv4, ipv6 or dual, not $LAB_NETWORK" ;;
esac
# The first address of the node.
NODE="${NODES%%/*}"
NAME_SERVER="$NODE"
case "$NODE" in
  *:*) API_SERVER="https://[$NODE]:6443" ;;
  *) API_SERVER="https://$NODE:6443" ;;
esac

# Returns whether the node is still running. The process id alone could belong to another process now.
is_up() {
  local init
  init="$(cat "$LAB/init.pid" 2>/dev/null)" && [ "$(readlink "/proc/$init/ns/pid")" = "$(cat "$LAB/init.namespace")" ]
}

# The directories in which the lab has a cgroup: one for each controller, or a single one with cgroup2.
hierarchies() {
  local directory
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then echo /sys/fs/cgroup; return; fi
  for directory in /sys/fs/cgroup/*; do
    if [ -e "$directory/cgroup.procs" ]; then echo "$directory"; fi
  done
}

# in_node COMMAND...: runs a command with the node's files, processes and network. Paths must be absolute.
in_node() { nsenter --target "$(cat "$LAB/init.pid")" --mount --pid --net --ipc --uts -- "$@"; }

# start NAME COMMAND...: starts a daemon of the node, with a log of this name; daemon.sh can stop and restart it.
start() {
  local name="$1"; shift
  printf '%s\0' "$@" >"$LAB/run/$name.command"
  # shellcheck disable=SC2016 # the node's shell expands these
  in_node sh -c 'log="$1" pid="$2"; shift 2; cd /; setsid "$@" >>"$log" 2>&1 </dev/null & echo $! >"$pid"' \
    sh "$LAB/log/$name.log" "$LAB/run/$name.pid" "$@"
}

# wait_for WHAT COMMAND...: waits until the command succeeds, for at most five minutes.
wait_for() {
  local deadline=$((SECONDS + 300)) what="$1"; shift
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || die "timed out waiting for $what; logs are in $LAB/log"
    sleep 0.1
  done
}
