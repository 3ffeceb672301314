# The hidden steps of docs/en/snapshots.md.
# shellcheck shell=bash

write_keys() {
  etcdctl put /app/color blue
  etcdctl put /app/size 3
}

# The file and the three members have printed the same hash.
compare_hashes() {
  local hash
  hash="$(metastore hashkv /root/backup.db | cut -d , -f 1)"
  [ "$(last_output | grep -cw "$hash")" = 4 ]
}

start_the_member_again() {
  metastore snapshot status /root/rescue.db
  systemctl start metastore
  prints '^blue$' etcdctl_at m1 get /app/color
}
