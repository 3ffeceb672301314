# The hidden steps of docs/en/failures.md.
# shellcheck shell=bash

# Leaves the only copy of a write in the process of m1.
delete_the_last_files() {
  etcdctl put /app/color blue
  on_each "m2 m3" lose_data
  rm -r /var/lib/metastore/member
  wait_until has_noticed_the_loss
}

has_noticed_the_loss() {
  curl -s http://10.0.0.1:2381/metrics | grep '^metastore_storage_damage 4'
}

check_the_last_snapshot() {
  prints '^[0-9a-f]+, 2, 1, ' metastore snapshot status /root/last.db
}
