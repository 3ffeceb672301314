# The hidden steps of history.md.
# shellcheck shell=bash

overwrite_key() {
  wait_until metastore snapshot status /var/lib/metastore/backups
  etcdctl put /app/color blue
  etcdctl put /app/size 3
  etcdctl put /app/color green
}
