# The hidden steps of docs/en/troubleshooting.md.
# shellcheck shell=bash

# The usual cluster, with a quota that a few writes exceed.
set_up_small_cluster() {
  configure_cluster
  on_each "$MEMBERS" set_variable ETCD_QUOTA_BACKEND_BYTES 2000000
  start_members metastore
}

# The member of m3 cannot read its key, and so cannot start.
break_a_member() {
  on m3 chmod 600 /etc/metastore/server.key
  on m3 systemctl restart metastore || true
}

mend_the_member() {
  on m3 chmod 640 /etc/metastore/server.key
  on m3 systemctl restart metastore
}

# Overwrites one key until its old revisions exceed the quota.
fill_the_store() {
  while head -c 200000 /dev/zero | tr '\0' x | etcdctl_at m1 put /app/large; do :; done
  wait_until prints NOSPACE etcdctl alarm list
}

current_revision() { etcdctl get /app/none -w json | jq .header.revision; }

check_that_writes_succeed() { etcdctl put /app/color blue; }
