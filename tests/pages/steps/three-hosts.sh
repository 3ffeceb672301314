# Hidden steps of three-hosts.md.
# shellcheck shell=bash disable=SC1091 # the other file is on the hosts

# For set_up_release.
. /.pages/steps/installation.sh

# The other pages start from set_up_cluster, which must write the same settings.
check_settings() {
  local page
  page="$(grep ^ETCD_ /etc/default/metastore | sort)"
  configure_member
  diff <(echo "$page") <(sort /etc/default/metastore)
}

# An application can write, but cannot reach the peer port.
check_application() {
  local call=(curl --silent --cacert ca.crt)
  ETCDCTL_CERT=app.crt ETCDCTL_KEY=app.key etcdctl put /app/color blue
  "${call[@]}" --cert m1/peer.crt --key m1/peer.key https://10.0.0.2:2380/version
  if "${call[@]}" --cert app.crt --key app.key https://10.0.0.2:2380/version; then return 1; fi
}

# The member of this host presents the certificate that is now in its file.
serves_current_certificate() {
  local served
  served="$(openssl s_client -connect 127.0.0.1:2379 </dev/null | openssl x509 -noout -serial)"
  [ "$served" = "$(openssl x509 -in /etc/metastore/server.crt -noout -serial)" ]
}
