# The hidden steps of docs/en/restore-to-time.md.
# shellcheck shell=bash

# Writes two keys, notes the time, and deletes them.
have_an_accident() {
  wait_until metastore snapshot status /var/lib/metastore/backups
  etcdctl put /app/color blue
  etcdctl put /app/size 3

  # A change has the time at which the backups have received it, so they must have it first.
  wait_until prints ', 3$' metastore snapshot status /var/lib/metastore/backups
  date -u +%FT%T.%3NZ >/tmp/time-before-the-accident
  etcdctl del --prefix /app/
  wait_until prints ', 4$' metastore snapshot status /var/lib/metastore/backups
}

time_before_the_accident() { cat /tmp/time-before-the-accident; }

check_that_all_members_are_restored() {
  local host
  for host in $MEMBERS; do
    prints '^blue$' etcdctl_at "$host" get /app/color
  done
  prints 'revision has been compacted' etcdctl get /app/color --rev 3
  etcdctl put /app/color green
}
