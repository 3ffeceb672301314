#!/usr/bin/env bash
# Becomes the systemd of a host, as the first process of the host's namespaces:
#   boot.sh HOST
# The host has no devices, cannot change the kernel's settings, and sees only its own cgroups.
set -euo pipefail
[ "$$" -eq 1 ] || { echo "only metastore-pages runs this script" >&2; exit 1; }
host="$1"

cd "/run/pages/hosts/$host"
mount --rbind /run/pages .pages
mount -t proc proc proc
for path in proc/sys proc/sysrq-trigger; do
  if [ -e $path ]; then mount --bind -o ro $path $path; fi
done
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev/
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
cd /
umount --lazy /mnt
mount --make-rshared /

# None of this machine's services, generators or settings of MetaStore may be on the host.
rm -rf /{etc,usr/lib}/systemd/{system,system-generators,system.conf.d,journald.conf.d} \
  /etc/{machine-id,hostname,hosts,resolv.conf,localtime,metastore,etcd,kubernetes} \
  /etc/default/{metastore,etcd} /etc/profile.d/* /etc/dpkg/dpkg.cfg.d/*
mkdir /etc/systemd/system
cp -r /.pages/host/units /usr/lib/systemd/system
echo "$host" >/etc/hostname
hostname "$host"
printf '%s\n' '127.0.0.1 localhost' 10.0.0.{'1 m1','2 m2','3 m3','4 m4'} >/etc/hosts
systemd-id128 new >/etc/machine-id

mkdir -p /var/lib/dpkg/{info,updates} /var/{cache/apt/archives,lib/apt/lists}/partial /var/log/apt
touch /var/lib/dpkg/status
/.pages/host/copy-package.sh /
sh /.pages/release/after-install.sh

exec setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog,-audit_control \
  env -i container=metastore-pages /usr/lib/systemd/systemd --unit=multi-user.target
