# The hidden steps of deleted-data.md.
# shellcheck shell=bash

# Deletes three keys at revision 6. A client then writes one of them again.
delete_keys() {
  wait_until metastore snapshot status /var/lib/metastore/backups
  etcdctl put /app/color blue
  etcdctl put /app/size 3
  etcdctl put /app/color green
  etcdctl put /app/mode fast
  etcdctl del --prefix /app/
  etcdctl put /app/mode safe
}

# Deletes two keys at revision 12.
delete_other_keys() {
  etcdctl put /jobs/backup daily
  etcdctl put /jobs/report weekly
  etcdctl del --prefix /jobs/
  # A linearizable read makes m1 apply the deletion before the page saves its snapshot.
  etcdctl_at m1 get --prefix /jobs/
}

check_other_keys() {
  has_value /jobs/backup daily
  has_value /jobs/report weekly
}
