# The hidden steps of docs/en/restore.md.
# shellcheck shell=bash

save_a_snapshot_and_write_on() {
  etcdctl put /app/color blue
  etcdctl put /app/size 3
  etcdctl_at m1 snapshot save /root/backup.db
  etcdctl put /app/color red
}

# No member may serve the write that came after the snapshot.
check_that_all_members_are_restored() {
  local host
  for host in $MEMBERS; do
    prints '^blue$' etcdctl_at "$host" get /app/color
  done
  prints 'revision has been compacted' etcdctl get /app/color --rev 3
  etcdctl put /app/color green
}
