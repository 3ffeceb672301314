#!/usr/bin/env bash
# The first process in the namespaces of the lab's node. Creates the directories and settings that its daemons need, and then
# becomes the init process. Its changes are not visible outside the node.
#   node-init.sh LAB [DIRECTORY...]    the directories remain accessible in the node
set -euo pipefail
lab="$1"

mkdir -p "$lab/run/settings/cgroup"
mount --rbind /sys/fs/cgroup "$lab/run/settings/cgroup"
mount -t sysfs sysfs /sys
mount --move "$lab/run/settings/cgroup" /sys/fs/cgroup

# The kubelet requires these settings, which apply to the whole machine. Files with the required values are mounted over them.
setting() {
  local file="$lab/run/settings/${1//\//.}"
  echo "$2" >"$file"
  mount --bind "$file" "/proc/sys/$1"
}
setting vm/overcommit_memory 1
setting vm/panic_on_oom 0
setting kernel/panic 10
setting kernel/panic_on_oops 1
setting kernel/keys/root_maxkeys 1000000
setting kernel/keys/root_maxbytes 25000000

# The node has its own /var, which would hide a home directory such as /var/lib/jenkins.
for directory in "$@"; do
  directory="$(realpath --canonicalize-missing "$directory")"
  if [[ -d "$directory" && "$directory" == /var/* ]]; then
    mkdir -p "$lab$directory"
    mount --bind "$directory" "$lab$directory"
  fi
done
mount --bind "$lab/run" /run
mount --rbind "$lab/var" /var
# Mounts must propagate to containers. A shared tree cannot be moved, so this is the last step.
mount --make-rshared /
hostname lab
ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_forward
if [ -e /proc/sys/net/ipv6 ]; then
  echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
  # Otherwise daemons cannot listen on a new address for a second.
  echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
fi
if [ -e /proc/sys/net/bridge ]; then
  echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
  echo 1 >/proc/sys/net/bridge/bridge-nf-call-ip6tables
fi
touch /run/ready
exec /run/init
