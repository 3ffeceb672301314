# The hidden steps of docs/en/recover-quorum.md.
# shellcheck shell=bash

# m2 loses its disk. m3 keeps the files of its member, which the page must move away.
lose_two_members() {
  etcdctl put /app/color blue
  on m2 lose_data
  on m3 systemctl stop metastore
  wait_until prints 'NO LEADER' metastore status
}

# The survivor's data is on all members, and a restart of the survivor removes none of them.
check_the_recovered_cluster() {
  local host
  systemctl restart metastore
  for host in $MEMBERS; do
    wait_until prints '^blue$' etcdctl_at "$host" get /app/color
    on "$host" systemctl is-enabled metastore
  done
  [ "$(etcdctl_at m1 member list | grep -c ', started, ')" = 3 ]
  prints 'revision has been compacted' etcdctl get /app/color --rev 2
}
