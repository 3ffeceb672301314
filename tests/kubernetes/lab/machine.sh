# Sourced after lab.sh. Starts and stops the namespaces of a node whose files are in $LAB and whose pods are in the cgroup $GROUP.
# shellcheck disable=SC2154 # the caller sets `binaries`, and lab.sh the others

# Starts an init process with its own processes, mounts and network, which has no link yet.
boot_node() {
  cp "$binaries/init" "$LAB/run/init"
  setsid unshare --mount --pid --net --ipc --uts --fork --kill-child=KILL --mount-proc --propagation private \
    bash "$here/node-init.sh" "$LAB" "$METASTORE_CACHE" "$CARGO_TARGET_DIR" "$root" "${TMPDIR:-/tmp}" \
    >"$LAB/log/init.log" 2>&1 </dev/null &
  local unshare=$!
  is_ready_or_gone() { [ -e "$LAB/run/ready" ] || [ ! -d "/proc/$unshare" ]; }
  wait_for "the node's namespaces" is_ready_or_gone
  [ -e "$LAB/run/ready" ] || die "the node could not be created: $(cat "$LAB/log/init.log")"
  tr -d ' ' <"/proc/$unshare/task/$unshare/children" >"$LAB/init.pid"
  readlink "/proc/$(cat "$LAB/init.pid")/ns/pid" >"$LAB/init.namespace"
}

make_cgroups() {
  local hierarchy controller file
  for hierarchy in $(hierarchies); do
    # With cgroup2 a group has only the controllers that its parent delegates, and the kubelet needs all of them.
    for controller in $(cat "$hierarchy/cgroup.controllers" 2>/dev/null); do
      echo "+$controller" >"$hierarchy/cgroup.subtree_control" || true
    done
    mkdir -p "$hierarchy/$GROUP"
    # By default all pods together have the weight of one daemon or one kubectl, and members miss their heartbeats.
    if [ -e "$hierarchy/$GROUP/cpu.shares" ]; then echo 10240 >"$hierarchy/$GROUP/cpu.shares"; fi
    if [ -e "$hierarchy/$GROUP/cpu.weight" ]; then echo 1000 >"$hierarchy/$GROUP/cpu.weight"; fi
    [ "$(basename "$hierarchy")" = cpuset ] || continue
    for file in cpuset.cpus cpuset.mems; do cat "$hierarchy/$file" >"$hierarchy/$GROUP/$file"; done
  done
}

# Kills all processes of the node at once, and removes its cgroups. Its files remain.
halt_node() {
  local init
  if is_up; then
    init="$(cat "$LAB/init.pid")"
    kill -KILL "$init"
    wait_for "the node to exit" test ! -d "/proc/$init"
  fi
  wait_for "the cgroups to be removed" remove_cgroups
}

remove_cgroups() {
  local hierarchy remaining=0
  for hierarchy in $(hierarchies); do
    [ -d "$hierarchy/$GROUP" ] || continue
    find "$hierarchy/$GROUP" -depth -type d -exec rmdir {} + 2>/dev/null || remaining=1
  done
  return "$remaining"
}
