# The hidden steps of monitoring.md.
# shellcheck shell=bash

stop_a_member() {
  on m3 systemctl stop metastore
}
