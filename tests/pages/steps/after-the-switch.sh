# Hidden steps of after-the-switch.md.
# shellcheck shell=bash disable=SC1091 # the path is that on the hosts
. /.pages/steps/migration.sh

has_moved() {
  local host
  on_each "$MEMBERS" systemctl is-active metastore
  on_each "$MEMBERS" metastore snapshot status /var/lib/metastore/backups
  has_value /app/color green
  for host in $MEMBERS; do
    prints '^etcd_server_has_leader 1' curl --silent "http://$(address "$host"):2381/metrics"
  done
}
