#!/usr/bin/env bash
# Creates the network and the disks of the hosts, in the namespaces of one page:
#   prepare.sh BINARIES HOST...
# A disk is a tmpfs with overlays of this machine's /usr and /etc, so nothing that a host writes
# reaches this machine.
set -euo pipefail
[ "$PPID" -eq 1 ] || { echo "only metastore-pages runs this script" >&2; exit 1; }
binaries="$1"

mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/pages/{hosts,shell} /run/pages/layer/usr/bin
cp -r tests/pages/{host,steps,*.sh} release /run/pages/
cp "$binaries"/{metastore,etcd,etcdctl,etcdutl} /run/pages/layer/usr/bin/
for tool in tests/pages/host/bin/*.sh; do
  install "$tool" "/run/pages/layer/usr/bin/$(basename "$tool" .sh)"
done

ip link add hosts up type bridge
for host in "${@:2}"; do
  disk="/run/pages/hosts/$host"
  mkdir "$disk"
  mount -t tmpfs -o mode=755,size=8g tmpfs "$disk"
  mkdir -p "$disk"/{.pages,dev,etc,home,mnt,opt,proc,root,run,srv,sys,usr,var/{lib,log}}
  mkdir -m 1777 "$disk/tmp" "$disk/var/tmp"
  for link in bin sbin lib lib64; do ln -s "usr/$link" "$disk/$link"; done

  changes="/run/changes/$host"
  mkdir -p "$changes"/{usr,usr.work,etc,etc.work}
  mount -t overlay overlay "$disk/usr" \
    -o "lowerdir=/run/pages/layer/usr:/usr,upperdir=$changes/usr,workdir=$changes/usr.work"
  mount -t overlay overlay "$disk/etc" \
    -o "lowerdir=/etc,upperdir=$changes/etc,workdir=$changes/etc.work"
  mount -t tmpfs -o mode=755 tmpfs "$disk/usr/local"
  mkdir "$disk/usr/local/bin"

  ip netns add "$host"
  ip link add "$host" up master hosts type veth peer name eth0 netns "$host"
  ip -netns "$host" address add "10.0.0.${host#m}/24" dev eth0
  ip -netns "$host" link set eth0 up
  ip -netns "$host" link set lo up
done
