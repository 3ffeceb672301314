# The hidden steps of protection.md.
# shellcheck shell=bash

write_keys() {
  etcdctl put /app/color blue
  etcdctl put /app/color green
  etcdctl put /app/size 3
  etcdctl put /app/mode safe
}

fill_prefix() {
  local number
  for number in 1 2 3; do wait_until etcdctl put "/tenant-a/$number" x; done
}
