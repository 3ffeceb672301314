# The states from which pages start: `<!-- test: NAME -->` runs set_up_NAME on m1. A page's file in
# steps/ can define another one. The page's shells start afterwards, and read /etc/profile.d.
# shellcheck shell=bash disable=SC1091 # the files in /etc are on the hosts

MEMBERS="m1 m2 m3"
CA=/root/metastore-ca

# The package is installed, and nothing is configured.
set_up_hosts() { :; }

# The package is not installed. Its file is in /root of each host.
set_up_bare() {
  build_package
  on_each "$(ls /.pages/hosts)" remove_package
}

# The cluster at the end of docs/en/three-hosts.md. m1 is the leader.
set_up_cluster() {
  configure_cluster
  start_members metastore
  # A member saves its first backup shortly after its start, and only while it has a quorum.
  local host
  for host in $MEMBERS; do
    wait_until prints "^$host .* [0-9]+s +[0-9]+d\$" metastore status >/dev/null 2>&1
  done
}

# Three members of etcd, of which m1 is the leader. The package is installed, but not configured.
set_up_etcd() {
  configure_etcd
  start_members etcd
  on_each "$MEMBERS" wait_for_storage_version
}

configure_cluster() {
  install_certificates metastore
  on_each "$MEMBERS" configure_member
}

configure_member() {
  write_settings metastore "ETCD_LISTEN_METRICS_URLS=http://$(address "$HOSTNAME"):2381" \
    ETCD_PEER_CERT_ALLOWED_CN=metastore-peer ETCD_BACKUP_DIR=/var/lib/metastore/backups \
    ETCD_AUTO_REPAIR=true ETCD_AUTO_COMPACTION_RETENTION=1h
}

configure_etcd() {
  on_each "$(ls /.pages/hosts)" install_etcd
  install_certificates etcd
  on_each "$MEMBERS" write_settings etcd ETCD_DATA_DIR=/var/lib/etcd
}

# start_members UNIT
start_members() {
  on_each "$MEMBERS" systemctl enable --now "$1"
  wait_until etcdctl endpoint health
  make_leader m1
}

install_etcd() {
  echo 'u etcd - "etcd" /var/lib/etcd' | systemd-sysusers -
  cp /.pages/host/etcd.service /usr/lib/systemd/system/
  systemctl daemon-reload
}

# build_package [VERSION]: puts a Debian package with the binary, the unit, the settings and the
# scripts of release/nfpm.yaml into /root of each host. Its name is the same on every architecture.
build_package() {
  local version="${1:-0.1.0}-1" host
  local file="/.pages/metastore_${version}_amd64.deb" tree="/tmp/package-$version"
  /.pages/host/copy-package.sh "$tree"
  install -D /.pages/layer/usr/bin/metastore "$tree/usr/bin/metastore"
  install -D /.pages/release/after-install.sh "$tree/DEBIAN/postinst"
  install -D /.pages/release/before-remove.sh "$tree/DEBIAN/prerm"
  echo /etc/default/metastore >"$tree/DEBIAN/conffiles"
  printf '%s\n' "Package: metastore" "Version: $version" "Architecture: all" \
    "Maintainer: MetaStore" "Description: MetaStore" >"$tree/DEBIAN/control"
  dpkg-deb -Znone --build "$tree" "$file"
  for host in /.pages/hosts/*; do ln -s "$file" "$host/root/"; done
}

# register_package FILE: lets dpkg know that the package is installed, and keeps the settings.
register_package() { dpkg --force-confold --install "$1"; }

remove_package() {
  rm /usr/bin/metastore /etc/default/metastore /usr/lib/systemd/system/metastore.service \
    /usr/lib/sysusers.d/metastore.conf
  sed -i '/^metastore:/d' /etc/{passwd,shadow,group,gshadow}
  systemctl daemon-reload
}

# install_certificates USER: gives each host its certificates in /etc/USER, and etcdctl its
# variables. The key of the CA stays on m1.
install_certificates() {
  local disk host names usages=extendedKeyUsage=serverAuth,clientAuth
  mkdir -p $CA
  new_certificate $CA/ca metastore-ca
  new_signed_certificate $CA/admin root -addext extendedKeyUsage=clientAuth

  for disk in /.pages/hosts/*; do
    host="${disk##*/}"
    names="subjectAltName=DNS:$host,IP:$(address "$host")"
    mkdir -p "$disk/etc/$1"
    cp $CA/{ca.crt,admin.crt,admin.key} "$disk/etc/$1/"
    new_signed_certificate "$disk/etc/$1/server" "$host" -addext $usages \
      -addext "$names,DNS:localhost,IP:127.0.0.1"
    new_signed_certificate "$disk/etc/$1/peer" "$1-peer" -addext $usages -addext "$names"
    chroot "$disk" chgrp -R "$1" "/etc/$1"
    chmod 750 "$disk/etc/$1"
    chmod 640 "$disk/etc/$1"/{*.crt,server.key,peer.key}

    cat >"$disk/etc/$1/etcdctl.env" <<END
export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
export ETCDCTL_CACERT=/etc/$1/ca.crt
export ETCDCTL_CERT=/etc/$1/admin.crt
export ETCDCTL_KEY=/etc/$1/admin.key
END
    cp "$disk/etc/$1/etcdctl.env" "$disk/etc/profile.d/etcdctl.sh"
  done
  . /etc/profile.d/etcdctl.sh
}

# new_certificate PATH COMMON_NAME OPTION...: writes PATH.crt and PATH.key.
new_certificate() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365 \
    -subj "/CN=$2" -keyout "$1.key" -out "$1.crt" "${@:3}"
}

new_signed_certificate() {
  new_certificate "$@" -CA $CA/ca.crt -CAkey $CA/ca.key -addext basicConstraints=CA:FALSE
}

# write_settings UNIT LINE...: writes /etc/default/UNIT of this host, with further lines.
write_settings() {
  cat >"/etc/default/$1" <<END
ETCD_NAME=$HOSTNAME
ETCD_LISTEN_CLIENT_URLS=https://$(address "$HOSTNAME"):2379,https://127.0.0.1:2379
ETCD_ADVERTISE_CLIENT_URLS=https://$(address "$HOSTNAME"):2379
ETCD_LISTEN_PEER_URLS=https://$(address "$HOSTNAME"):2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=https://$(address "$HOSTNAME"):2380
ETCD_INITIAL_CLUSTER=m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
ETCD_INITIAL_CLUSTER_TOKEN=production
ETCD_INITIAL_CLUSTER_STATE=new
ETCD_CERT_FILE=/etc/$1/server.crt
ETCD_KEY_FILE=/etc/$1/server.key
ETCD_TRUSTED_CA_FILE=/etc/$1/ca.crt
ETCD_CLIENT_CERT_AUTH=true
ETCD_PEER_CERT_FILE=/etc/$1/peer.crt
ETCD_PEER_KEY_FILE=/etc/$1/peer.key
ETCD_PEER_TRUSTED_CA_FILE=/etc/$1/ca.crt
ETCD_PEER_CLIENT_CERT_AUTH=true
$(printf '%s\n' "${@:2}")
END
}
