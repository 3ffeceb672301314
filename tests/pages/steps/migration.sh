# Hidden steps of migration.md. The pages that begin after the switch use this file, too.
# shellcheck shell=bash

OVERRIDE=/etc/systemd/system/etcd.service.d/metastore.conf

# The cluster at the end of migration.md. /app/color is blue in the files of etcd, and now green.
set_up_switched() {
  set_up_etcd
  etcdctl put /app/color blue
  switch_and_write green
}

# switch_and_write COLOR: switches all members, and writes the key.
switch_and_write() {
  on_each "$MEMBERS" systemctl stop etcd
  on_each "$MEMBERS" start_metastore_as_etcd
  wait_until etcdctl endpoint health
  etcdctl put /app/color "$1"
}

start_metastore_as_etcd() {
  mkdir -p "${OVERRIDE%/*}"
  printf '%s\n' '[Service]' ExecStart= ExecStart=/usr/bin/metastore >"$OVERRIDE"
  systemctl daemon-reload
  systemctl start etcd
}

start_etcd() {
  rm "$OVERRIDE"
  systemctl daemon-reload
  systemctl start etcd
}

# runs BINARY: succeeds if the unit etcd of this host runs this binary.
runs() {
  [ "$(cat "/proc/$(systemctl show --property MainPID --value etcd)/comm")" = "$1" ]
}

has_all_writes() {
  local key
  for key in before waiting majority; do has_value "/app/$key" 1; done
}

# Gives the hosts a new cluster of etcd.
start_again_with_etcd() {
  on_each "$MEMBERS" systemctl stop etcd
  on_each "$MEMBERS" rm -r /var/lib/etcd
  on_each "$MEMBERS" start_etcd
  wait_until etcdctl endpoint health
  on_each "$MEMBERS" wait_for_storage_version
}

has_returned() {
  runs etcd
  wait_until prints '^1$' etcdctl_at m1 get /app/forwarded --print-value-only
}

has_switched_together() {
  wait_until metastore status
  on_each "$MEMBERS" runs metastore
  has_value /app/forwarded 1
}
