# Functions for set-ups and hidden steps. Every shell of a host has them. A command that fails ends
# its function, as with `set -e`.
# shellcheck shell=bash

# on HOST COMMAND...: runs a command or a function on a host, in a new shell.
on() {
  ssh "$1" "set -e; . /.pages/shell/functions.sh; $(printf '%q ' "${@:2}")" </dev/null
}

# on_each "HOST..." COMMAND...: like `on`, on several hosts at the same time.
on_each() (
  local host job jobs=()
  for host in $1; do
    on "$host" "${@:2}" &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do wait "$job"; done
)

# wait_until COMMAND...: repeats a command until it succeeds. The step's time limit ends it.
wait_until() {
  until "$@"; do sleep 0.2; done
}

# prints PATTERN COMMAND...: succeeds if a line of the command's output matches the pattern.
prints() {
  local output
  output="$("${@:2}" 2>&1)" || true
  grep -E -- "$1" <<<"$output" || { echo "no '$1' in: $output" >&2; return 1; }
}

# last_output: prints what the last block of the page has printed on its first host.
last_output() { cat /.pages/shell/last-output; }

# address [HOST]: prints the address of a host, by default of this one.
address() {
  local host="${1:-$HOSTNAME}"
  echo "10.0.0.${host#m}"
}

# etcdctl gives a login only two seconds by default. On a busy machine, the check of the password
# can take longer. The variable is not exported, because the commands of `metastore` read it, too.
etcdctl() { ETCDCTL_DIAL_TIMEOUT=1m command etcdctl "$@"; }

# etcdctl_at HOST ARGUMENT...: runs etcdctl with only this member as its endpoint.
etcdctl_at() {
  ETCDCTL_ENDPOINTS="https://$(address "$1"):2379" etcdctl "${@:2}"
}

# member_id NAME: prints the id of a member, as `etcdctl member list` does.
member_id() { etcdctl member list | grep ", $1, " | cut -d , -f 1 | grep .; }

# has_value KEY VALUE: succeeds if the key has this value.
has_value() { [ "$(etcdctl get "$1" --print-value-only)" = "$2" ]; }

# is_leader HOST
is_leader() { etcdctl_at "$1" endpoint status | cut -d , -f 9 | grep -q true; }

# make_leader HOST: transfers the leadership to a member.
make_leader() {
  until is_leader "$1"; do etcdctl move-leader "$(member_id "$1")" || sleep 0.2; done
}

# wait_for_storage_version: waits until the new etcd on this host has recorded its storage version,
# which can take some seconds after the first election. Until then its snapshots have none, and its
# status has none or the guess 3.5.0.
wait_for_storage_version() (
  # shellcheck disable=SC1091 # the file is on the hosts
  . /etc/etcd/etcdctl.env
  wait_until prints '"storageVersion":"3\.7\.' \
    etcdctl_at "$HOSTNAME" endpoint status -w json >/dev/null 2>&1
)

# set_variable NAME VALUE [FILE]: sets a variable in /etc/default/metastore, or in the file.
set_variable() {
  local file="${3:-/etc/default/metastore}"
  sed -i "/^$1=/d" "$file"
  echo "$1=$2" >>"$file"
}

# lose_data: kills the member of this host, and deletes its data and its backups.
lose_data() {
  systemctl kill --signal=KILL metastore || true
  systemctl stop metastore
  rm -rf /var/lib/metastore
}
