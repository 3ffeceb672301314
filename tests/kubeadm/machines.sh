# Sourced. Provides four machines for kubeadm: cp1, cp2, cp3, and `worker`, which also has their bridge and the load balancer.
# Each has its own processes, network, /etc and /var. No link leads to this machine, so they can run beside the operator's lab.
# shellcheck disable=SC2034,SC2154 # it shares variables with the lab's scripts
. "$(dirname "${BASH_SOURCE[0]}")/../kubernetes/lab/lab.sh"
. "$here/configuration.sh"
. "$here/machine.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"

STATE="$METASTORE_CACHE/kubeadm"
LAB="$STATE" IMAGES="$STATE/images"
CONTROL_PLANES=(cp1 cp2 cp3)
declare -A NUMBER=([cp1]=1 [cp2]=2 [cp3]=3 [worker]=4)
NETWORK=10.212.0
ENDPOINT="$NETWORK.${NUMBER[worker]}:6443"
binaries="$METASTORE_CACHE/kubernetes/programs"

# with NAME COMMAND...: runs a function of the lab for this machine.
with() {
  local machine="$1" LAB="$STATE/machines/$1" GROUP="metastore-kubeadm-$1"
  local NODE="$NETWORK.${NUMBER[$1]}" PODS="10.246.${NUMBER[$1]}.0/24"
  "${@:2}"
}

# on NAME COMMAND...: runs a command in the home directory of this machine.
on() { with "$1" run_on_machine "${@:2}"; }

run_on_machine() {
  is_up || die "$machine is not up"
  in_node env --ignore-environment --chdir="$LAB/home" HOME="$LAB/home" PATH="$LAB/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
    LAB="$LAB" GROUP="$GROUP" IMAGES="$IMAGES" "$@"
}

home_of() { echo "$STATE/machines/$1/home"; }

create_machines() {
  local name
  "$here/up.sh" --build
  type haproxy curl pgrep >/dev/null 2>&1 || install_packages "the nodes of kubeadm" haproxy curl procps
  delete_machines
  rm -rf "$STATE/log"
  pack docker.io/lab/init:1 "$binaries/init"
  for name in worker "${CONTROL_PLANES[@]}"; do with "$name" create_machine; done
  balancer_configuration >"$STATE/machines/haproxy.cfg"
  with worker start haproxy haproxy -f "$STATE/machines/haproxy.cfg"
}

delete_machines() {
  local name
  for name in "${!NUMBER[@]}"; do with "$name" halt_node; done
  rm -rf "$STATE/machines"
}

create_machine() {
  local directory tool
  mkdir -p "$LAB"/{bin,home,run/lock,var/lib,var/log,var/tmp} "$STATE/log/$machine/pods"
  ln -s /run "$LAB/var/run"
  ln -s "$STATE/log/$machine" "$LAB/log"
  ln -s "$LAB/log/pods" "$LAB/var/log/pods"
  for tool in systemctl crictl; do cp "$root/tests/kubeadm/node/$tool.sh" "$LAB/bin/$tool"; done
  ln -s "$binaries/kubectl" "$IMAGES"/{metastore,kubectl-metastore} "$METASTORE_CACHE"/reference/{etcdctl,etcdutl} "$LAB/bin/"
  write_configuration
  boot_node
  make_cgroups
  in_node hostname "$machine"
  # kubeadm and the kubelet write to these directories.
  for directory in /etc /usr/libexec; do
    mkdir -p "$LAB/overlay$directory"/{upper,work}
    in_node mount -t overlay overlay "$directory" \
      -o "lowerdir=$directory,upperdir=$LAB/overlay$directory/upper,workdir=$LAB/overlay$directory/work"
  done
  in_node sh -c "rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf; echo $NODE $machine >>/etc/hosts"
  connect_machine
  start containerd containerd --config "$LAB/configuration/containerd.toml" --log-level warn
  wait_for "containerd of $machine" in_node ctr version
  run_on_machine crictl pull docker.io/lab/init:1
}

connect_machine() {
  if [ "$machine" = worker ]; then
    # Otherwise the address of the bridge changes when ports are added.
    in_node ip link add eth0 address 02:00:00:00:00:01 type bridge
  else
    ip link add "$machine" netns "$(cat "$STATE/machines/worker/init.pid")" type veth peer name eth0 netns "$(cat "$LAB/init.pid")"
    on worker ip link set "$machine" master eth0 up
  fi
  # kubeadm finds the address of a node by its default route.
  in_node ip -batch - <<EOF
address add $NODE/24 dev eth0
link set eth0 up
route add default via $NETWORK.254
EOF
}

balancer_configuration() {
  local name
  cat <<EOF
global
  maxconn 400
  stats socket /run/haproxy.sock level admin
listen api
  bind $ENDPOINT
  timeout connect 5s
  timeout check 10s
  timeout client 1h
  timeout server 1h
  option redispatch
  option httpchk GET /readyz
  default-server check check-ssl verify none
EOF
  for name in "${CONTROL_PLANES[@]}"; do echo "  server $name $NETWORK.${NUMBER[$name]}:6443"; done
}

# balance enable|disable NAME...: decides whether the API servers of these machines get new connections.
balance() {
  local name
  for name in "${@:2}"; do on worker socat - /run/haproxy.sock <<<"$1 server api/$name"; done
}

# pack IMAGE BINARY...: creates an image that the machines can pull, unless it exists with these binaries.
pack() {
  local archive="$IMAGES/${1//\//_}.tar" sources
  sources="$(stat --dereference --format='%s %y' "${@:2}")"
  [ "$sources" != "$(cat "$archive.sources" 2>/dev/null)" ] || return 0
  mkdir -p "$IMAGES"
  "$here/pack.sh" "$archive" "$@"
  echo "$sources" >"$archive.sources"
}
