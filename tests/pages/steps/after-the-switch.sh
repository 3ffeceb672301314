# Hidden steps of after-the-switch.md.
# shellcheck shell=bash disable=SC1091 # the path is that on the hosts
. /.pages/steps/migration.sh

has_moved() {
  on_each "$MEMBERS" systemctl is-active metastore
  on_each "$MEMBERS" metastore snapshot status /var/lib/metastore/backups
  has_value /app/color green
}
