#!/usr/bin/env bash
# Copies the unit, the user and the settings to their paths in release/nfpm.yaml:
#   copy-package.sh ROOT
set -euo pipefail
cd /.pages/release
install -D -m 644 metastore.service "$1/usr/lib/systemd/system/metastore.service"
install -D -m 644 metastore.sysusers "$1/usr/lib/sysusers.d/metastore.conf"
install -D -m 644 metastore.default "$1/etc/default/metastore"
