# Hidden steps of installation.md. The archives have the layout that release/build.sh gives them.
# shellcheck shell=bash

# Neither MetaStore nor etcdctl is installed, and the files of a release are in /root.
set_up_release() {
  set_up_bare
  on_each "$(ls /.pages/hosts)" write_etcd_archive
}

write_etcd_archive() {
  local name=etcd-v3.7.5-linux-amd64
  mkdir /tmp/$name
  mv /usr/bin/etcdctl /tmp/$name
  # tar detects that the file is not compressed.
  tar --create --file /root/metastore-0.1.0-$name.tar.gz --directory /tmp $name
  rm -r /tmp/$name
}

write_archive() {
  local name=metastore-0.1.0-linux-amd64
  mkdir /tmp/$name
  cp /.pages/layer/usr/bin/metastore /.pages/release/metastore.{service,default,sysusers} /tmp/$name
  tar --create --file /root/$name.tar.gz --directory /tmp $name
}

# The service works without any settings.
check_service() {
  systemctl start metastore
  metastore check --endpoints 127.0.0.1:2379
}
