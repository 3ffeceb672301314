# The hidden steps of docs/en/backup-reference.md.
# shellcheck shell=bash

save_a_snapshot() {
  etcdctl put /app/color blue
  etcdctl put /app/size 3
  etcdctl_at m1 snapshot save /root/backup.db
  etcdctl put /app/color red
}

lose_the_log() {
  systemctl stop metastore
  rm /var/lib/metastore/member/log/0000000000000001.wal
}
