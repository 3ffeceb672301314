#!/usr/bin/env bash
# Manages further nodes of a running lab. Each has its own kubelet, containerd, processes, mounts and network.
#   tests/kubernetes/lab/worker.sh add NAME POOL ZONE    starts a new node with the members' image, and waits until it is ready
#   tests/kubernetes/lab/worker.sh off|on NAME           kills all its processes without a last packet; starts it with its files
#   tests/kubernetes/lab/worker.sh cut|heal NAME         drops all its packets while it keeps running; ends that
#   tests/kubernetes/lab/worker.sh delete NAME           powers it off, and deletes its files, its volumes' data and its Node
#   tests/kubernetes/lab/worker.sh erase NAME            deletes the directories of its volumes, as a new installation does
#   tests/kubernetes/lab/worker.sh disk NAME             creates a directory for a volume called NAME, and prints its path
#   tests/kubernetes/lab/worker.sh run NAME COMMAND...   runs a command in it
# NAME begins with `worker-`, so that the node `lab` stays the first in lists. A worker has the label and the taint pool=POOL: only pods
# that ask for it run there. Its logs are in $LAB/log/NAME. The kernel is shared, so `off` loses no data that was not synced.
#
# A worker's only link leads to the first node, which routes all packets and whose kube-proxy serves all nodes.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
. "$here/certificates.sh"
. "$here/configuration.sh"
. "$here/machine.sh"
# Worker N has the address WORKER_NETWORK.N.2, and its pods have POD_NETWORK.N.0/24.
WORKER_NETWORK=10.211 POD_NETWORK=10.245
binaries="$METASTORE_CACHE/kubernetes/programs"
first="$LAB"

main() {
  name="${2:-}"
  [[ "$name" =~ ^worker-[a-z0-9-]+$ ]] || usage
  LAB="$first/workers/$name" GROUP="$GROUP-$name"
  [ "$1" = add ] || [ -d "$LAB" ] || die "the lab has no $name"
  case "$1 $#" in
    "add 4") add "$3" "$4" ;;
    "on 2") power_on; start_kubelet ;;
    "off 2") power_off ;;
    "cut 2") in_first nft add element inet workers cut "{ $(link) }" ;;
    "heal 2") in_first nft delete element inet workers cut "{ $(link) }" ;;
    "delete 2") delete ;;
    "erase 2") erase ;;
    "disk 2") mkdir -p "$first/volumes/$name" && echo "$first/volumes/$name" ;;
    run*) is_up || die "$name is off"; in_node "${@:3}" ;;
    *) usage ;;
  esac
}

usage() { die "usage: worker.sh add worker-NAME POOL ZONE | off|on|cut|heal|delete|erase|disk worker-NAME | run worker-NAME COMMAND..."; }
in_first() { LAB="$first" is_up && LAB="$first" in_node "$@"; }
kubectl() { "$binaries/kubectl" --kubeconfig "$first/pki/admin.conf" "$@"; }
# The name of the worker's link in the first node.
link() { echo "worker$(cat "$LAB/number")"; }

set_addresses() {
  local number
  number="$(cat "$LAB/number")"
  gateway="$WORKER_NETWORK.$number.1" NODE="$WORKER_NETWORK.$number.2" PODS="$POD_NETWORK.$number.0/24"
}

add() {
  in_first grep -qs ' ipv4$' /run/complete || die "workers need a running lab with LAB_NETWORK=ipv4"
  [ ! -d "$LAB" ] || die "the lab has $name already"
  mkdir -p "$LAB"/{pki,var/lib,var/log,var/tmp} "$first/log/$name"
  ln -s /run "$LAB/var/run"
  ln -s "$first/log/$name" "$LAB/log"
  echo "$1 $2" >"$LAB/placement"
  take_number 8>"$first/workers/lock"
  set_addresses
  cp "$first"/pki/ca.{crt,key} "$LAB/pki/"
  (cd "$LAB/pki" && certificate kubelet "/O=system:nodes/CN=system:node:$name" "IP:$NODE" && kubeconfig kubelet >kubelet.conf)
  write_configuration
  power_on
  copy_images
  # All nodes share one disk. If the kernel wrote the images later, that would delay the syncs of members.
  sync --file-system "$LAB"
  start_kubelet
}

# No number is used twice, so a new node never answers at the addresses of a deleted one.
take_number() {
  local last
  flock 8
  last="$(cat "$first/workers/last" 2>/dev/null)" || { last=0; make_router; }
  [ "$last" -lt 255 ] || die "the lab has no address left for a worker; restart it"
  echo "$((last + 1))" | tee "$first/workers/last" >"$LAB/number"
}

# Packets for a worker that is off go to a bridge without ports: a `blackhole` route would give the API server an immediate error.
# From now on, only packets for this machine's end of the link leave the first node.
make_router() {
  in_first nft --file - <<EOF
table inet workers {
  set cut { type ifname; }
  chain arriving { type filter hook prerouting priority raw; iifname @cut drop; }
  chain leaving {
    type filter hook postrouting priority filter
    oifname @cut drop
    oifname eth0 ip daddr != ${HOSTS%/*} counter drop
  }
}
EOF
  in_first ip -batch - <<EOF
link add discard type bridge
link set discard arp off up
route add $WORKER_NETWORK.0.0/16 dev discard
route add $POD_NETWORK.0.0/16 dev discard
EOF
}

power_on() {
  ! is_up || die "$name is on already"
  in_first true || die "the lab is not up"
  set_addresses
  rm -rf "$LAB/run"
  mkdir -p "$LAB/run/lock"
  boot_node
  make_cgroups
  in_node hostname "$name"
  ip link add "$(link)" netns "$(cat "$first/init.pid")" type veth peer name eth0 netns "$(cat "$LAB/init.pid")"
  in_first ip -batch - <<EOF
address add $gateway/30 dev $(link)
link set $(link) up
route add $PODS via $NODE
EOF
  in_node ip -batch - <<EOF
address add $NODE/30 dev eth0
link set eth0 up
route add default via $gateway
EOF
  start containerd containerd --config "$LAB/configuration/containerd.toml" --log-level info
  wait_for "containerd of $name" in_node ctr version
}

copy_images() {
  local version images
  version="$(sed -n 's/^appVersion: //p' "$root/charts/metastore-operator/Chart.yaml")"
  mapfile -t images < <(in_first ctr --namespace k8s.io images ls --quiet | grep -x "docker.io/\(lab/init:1\|library/metastore:$version\)")
  in_first ctr --namespace k8s.io images export - "${images[@]}" | in_node ctr --namespace k8s.io images import - >>"$LAB/log/images.log"
}

start_kubelet() {
  local pool zone
  read -r pool zone <"$LAB/placement"
  start kubelet "$binaries/kubelet" --config="$LAB/configuration/kubelet.yaml" --kubeconfig="$LAB/pki/kubelet.conf" --node-ip="$NODE" \
    --node-labels="pool=$pool,topology.kubernetes.io/zone=$zone" --register-with-taints="pool=$pool:NoSchedule"
  wait_for "$name to register" kubectl wait --for=create "node/$name"
  wait_for "$name to be ready" kubectl wait --for=condition=Ready "node/$name"
}

# The link goes first, because the kernel closes the connections of killed processes, which a machine without power cannot do.
power_off() {
  in_first ip link delete "$(link)" 2>/dev/null || true
  halt_node
}

erase() {
  local volume node="@.spec.nodeAffinity.required.nodeSelectorTerms[0].matchExpressions[0].values[0]"
  for volume in $(kubectl get persistentvolumes --output=jsonpath="{.items[?($node=='$name')].metadata.name}"); do
    rm -rf "${first:?}/volumes/$volume"
  done
}

# The PersistentVolumes remain, as they do when a cloud deletes a machine with local disks.
delete() {
  power_off
  erase
  kubectl delete node "$name" --ignore-not-found >/dev/null
  rm -rf "${LAB:?}"
}

main "$@"
