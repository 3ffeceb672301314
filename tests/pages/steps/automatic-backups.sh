# The hidden steps of docs/en/automatic-backups.md.
# shellcheck shell=bash

# The usual cluster, before it has automatic backups.
set_up_cluster_without_backups() {
  configure_cluster
  on_each "$MEMBERS" sed -i /^ETCD_BACKUP_DIR=/d /etc/default/metastore
  start_members metastore
  etcdctl put /app/color blue
  etcdctl put /app/size 3
}

mount_another_disk() {
  mkdir -p /mnt/backup
  mount -t tmpfs -o size=4g,mode=755 tmpfs /mnt/backup
}
