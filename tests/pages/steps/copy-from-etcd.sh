# Hidden steps of copy-from-etcd.md.
# shellcheck shell=bash

# etcd runs on m4. The other hosts have the settings of three-hosts.md, with another CA, and have
# not started.
set_up_old_and_new() {
  on_each "$MEMBERS m4" install_etcd
  install_certificates etcd
  configure_cluster
  on m4 start_old_cluster
}

start_old_cluster() {
  write_settings etcd ETCD_DATA_DIR=/var/lib/etcd
  set_variable ETCD_INITIAL_CLUSTER m4=https://10.0.0.4:2380 /etc/default/etcd
  sed 's#ENDPOINTS=.*#ENDPOINTS=https://10.0.0.4:2379#' /etc/etcd/etcdctl.env \
    >/etc/profile.d/etcdctl.sh
  systemctl start etcd
  in_old_cluster etcdctl put /app/color blue
  wait_for_storage_version
}

in_old_cluster() {
  ETCDCTL_ENDPOINTS=https://10.0.0.4:2379 ETCDCTL_CACERT=/etc/etcd/ca.crt \
    ETCDCTL_CERT=/etc/etcd/admin.crt ETCDCTL_KEY=/etc/etcd/admin.key "$@"
}

# Succeeds if all new members have the hash and the revision of etcd.
has_data_of_etcd() {
  local expected
  expected="$(in_old_cluster etcdctl endpoint hashkv | cut -d , -f 2,3)"
  [ "$(etcdctl endpoint hashkv | cut -d , -f 2,3 | uniq -c | xargs)" = "3$expected" ]
}

# Checks the result of the first way, and prepares the hosts for the second.
check_and_discard_copy() {
  on_each "$MEMBERS" systemctl start metastore
  wait_until has_data_of_etcd
  on_each "$MEMBERS" lose_data
  on_each "$MEMBERS" rm /root/final.db
}
