# Hidden steps of members.md.
# shellcheck shell=bash

# Members accept a change only after they have been connected for five seconds. The probe has another
# URL than m4, because two members that are added with one URL in the same second get the same id.
wait_for_connections() {
  local id
  until id="$(etcdctl member add probe --peer-urls https://10.0.0.4:2390)"; do sleep 0.2; done
  etcdctl member remove "$(awk 'NR == 1 { print $2 }' <<<"$id")"
}

prepare_m4() {
  etcdctl put /app/color blue
  on m4 configure_member
  wait_for_connections
}

# Copies the two lines that `etcdctl member add` has printed.
join_m4() {
  local name
  for name in ETCD_INITIAL_CLUSTER ETCD_INITIAL_CLUSTER_STATE; do
    on m4 set_variable $name "$(last_output | sed -n "s/^$name=//p")"
  done
}

has_data() { prints '^blue$' etcdctl_at "$1" get /app/color --consistency=s; }

# Gives this host the address 10.0.0.13, and certificates for it.
change_address() {
  local usages=extendedKeyUsage=serverAuth,clientAuth
  local options=(-addext "$usages" -addext subjectAltName=IP:10.0.0.13)
  ip address delete 10.0.0.3/24 dev eth0
  ip address add 10.0.0.13/24 dev eth0
  CA="/.pages/hosts/m1$CA"
  new_signed_certificate /etc/metastore/server m3 "${options[@]}"
  new_signed_certificate /etc/metastore/peer metastore-peer "${options[@]}"
  chmod 640 /etc/metastore/{server,peer}.key
}
