# Hidden steps of etcd-backups.md.
# shellcheck shell=bash

last_restorable_time() {
  metastore snapshot status /var/lib/etcd-backups | tail -n 1 | cut -d , -f 3 | xargs | grep .
}

# Notes a time at which the color was blue, and then changes it.
overwrite_color() {
  wait_until last_restorable_time >/root/time
  etcdctl put /app/color red
}

# The data is that of the time, and the service has begun another backup.
is_restored() {
  has_value /app/color blue
  wait_until prints '^00000002-.*db$' ls /var/lib/etcd-backups
}
