# Hidden steps of repair.md.
# shellcheck shell=bash

damage_m3() {
  etcdctl put /app/color blue
  on m3 corrupt_table
  wait_until prints 'this member is repaired' on m3 journalctl --unit metastore
}

# Overwrites the tables of the stopped member, and starts it.
corrupt_table() {
  local file
  systemctl stop metastore
  find /var/lib/metastore/member -name '*.sst' | while read -r file; do
    dd if=/dev/zero of="$file" bs=64 count=1 conv=notrunc
  done
  systemctl start --no-block metastore
}

check_data() { prints '^blue$' etcdctl_at m3 get /app/color; }
