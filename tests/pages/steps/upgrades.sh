# Hidden steps of upgrades.md.
# shellcheck shell=bash

# The cluster runs the package 0.1.0, and each host has the package 0.2.0. That has the same binary,
# in which the version is replaced: tests/cluster upgrades from real earlier builds.
set_up_packages() {
  local tree=/tmp/package-0.2.0-1
  set_up_cluster
  etcdctl put /app/color blue
  build_package 0.1.0
  on_each "$MEMBERS" register_package /root/metastore_0.1.0-1_amd64.deb
  build_package 0.2.0
  LC_ALL=C sed -i 's/0\.1\.0/0.2.0/g' $tree/usr/bin/metastore
  # A new version can have other sample settings, about which dpkg would ask.
  echo '# A new setting.' >>$tree/etc/default/metastore
  dpkg-deb -Znone --build $tree /.pages/metastore_0.2.0-1_amd64.deb
}

check_data() {
  has_value /app/color blue
  has_value /app/size large
}
