#!/usr/bin/env bash
# Starts a single-node Kubernetes on this machine, without Docker or a virtual machine; needs root.
#   tests/kubernetes/lab/up.sh [ARCHIVE...]    imports images that pack.sh has created
#   tests/kubernetes/lab/up.sh --build         only installs the binaries and packages
# Prints its kubeconfig. If the lab is already running, only the images are imported. worker.sh adds nodes.
#   LAB_STORE=metastore    stores its objects in three members of $METASTORE_BIN instead of etcd; restarts a lab with another store
#   LAB_STORE=member       the same with one member
#   LAB_NETWORK=ipv6|dual  gives the node, pods and services IPv6 addresses only, or dual-stack ones; restarts a lab with another network
#
# Store, API server, controllers, scheduler, kubelet, proxy, containerd, DNS and a provisioner run below one init process in separate
# namespaces: when this process ends, so do all daemons, containers, mounts and firewall rules (down.sh). Outside of $LAB, the lab uses
# only a network link and cgroups on the host.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
. "$root/scripts/go.sh"
. "$here/certificates.sh"
. "$here/configuration.sh"
. "$here/machine.sh"

main() {
  if [ "$*" = --build ]; then install_binaries; return; fi
  [ "$(id -u)" -eq 0 ] || die "the lab needs root: it creates namespaces and cgroups"
  # The file contains the store and the network of the running lab. Without LAB_STORE and LAB_NETWORK any is accepted.
  if ! is_up || ! grep -qsx "${LAB_STORE:-.*} ${LAB_NETWORK:-.*}" "$LAB/run/complete"; then start_lab; fi
  for archive in "$@"; do import "$archive"; done
  echo "$LAB/pki/admin.conf"
}

start_lab() {
  install_binaries
  check_kernel
  "$here/down.sh"
  rm -rf "$LAB/log"
  mkdir -p "$LAB"/{log,run/lock,volumes,var/lib,var/log,var/tmp}
  ln -s /run "$LAB/var/run"
  make_certificates
  write_configuration
  make_node
  start_control_plane
  start_node
  echo "$store ${LAB_NETWORK:-ipv4}" >"$LAB/run/complete"
}

# Sets the store of Kubernetes: its binary and the number of its members.
choose_store() {
  store="${LAB_STORE:-etcd}"
  case "$store" in
    etcd) store_binary="$("$root/tests/reference/build.sh")/etcd" members=1 ;;
    member) members=1 ;;
    metastore) members=3 ;;
    *) die "LAB_STORE must be etcd, member or metastore, not $store" ;;
  esac
  [ "$store" = etcd ] || store_binary="$(realpath "${METASTORE_BIN:?must be the path of the metastore binary}")"
}

install_binaries() {
  local missing=()
  command -v containerd >/dev/null || missing+=(containerd)
  command -v runc >/dev/null || missing+=(runc)
  [ -x /usr/lib/cni/bridge ] || missing+=(containernetworking-plugins)
  command -v ip >/dev/null || missing+=(iproute2)
  for tool in iptables nft:nftables conntrack socat ethtool openssl unshare:util-linux; do
    command -v "${tool%%:*}" >/dev/null || missing+=("${tool##*:}")
  done
  [ ${#missing[@]} -eq 0 ] || install_packages "the Kubernetes lab" "${missing[@]}"
  binaries="$("$here/build.sh")"
  choose_store
  # pack.sh needs it.
  cache="$METASTORE_CACHE/release"
  mkdir -p "$cache"
  build_go "$root/release/tools" image ./image "-s -w"
}

check_kernel() {
  # Without this module the firewall does not process packets between pods of the node, so services are unreachable from pods.
  [ -e /proc/sys/net/bridge ] || modprobe br_netfilter || die "this kernel has no br_netfilter, which services need"
  [[ "$NODES" != *:* ]] || [ -e /proc/net/if_inet6 ] || die "this kernel has no IPv6, which LAB_NETWORK=$LAB_NETWORK needs"
}

# Creates an empty node with its own processes, mounts and network, a link to this machine, and cgroups for its pods.
make_node() {
  boot_node
  ip link add "$LINK" type veth peer name eth0 netns "$(cat "$LAB/init.pid")"
  local address
  for address in ${HOSTS//,/ }; do ip address add "$address" dev "$LINK"; done
  ip link set "$LINK" up
  for address in ${NODES//,/ }; do in_node ip address add "$address" dev eth0; done
  in_node ip link set eth0 up
  for address in ${HOSTS//,/ }; do in_node ip route add default via "${address%/*}"; done
  make_cgroups
}

# Each member has its own loopback address in the node; 127.0.0.1 is free for the store of a second control plane (kubeadm.sh). Sets
# `servers` in the format of kube-apiserver.
start_store() {
  local member url peers=""
  servers=""
  for member in $(seq "$members"); do
    servers+="${servers:+,}http://127.0.1.$member:2379"
    peers+="${peers:+,}$store-$member=http://127.0.1.$member:2380"
  done
  for member in $(seq "$members"); do
    url="http://127.0.1.$member"
    start "$store-$member" "$store_binary" --name="$store-$member" --data-dir="/var/lib/$store-$member" \
      --unsafe-no-fsync --log-level=warn \
      --listen-client-urls="$url:2379" --advertise-client-urls="$url:2379" \
      --listen-peer-urls="$url:2380" --initial-advertise-peer-urls="$url:2380" --initial-cluster="$peers"
  done
}

start_control_plane() {
  start_store
  start containerd containerd --config "$LAB/configuration/containerd.toml" --log-level info
  start kube-apiserver "$binaries/kube-apiserver" --etcd-servers="$servers" \
    --advertise-address="$NODE" --bind-address=0.0.0.0 --secure-port=6443 --service-cluster-ip-range="$SERVICES" \
    --tls-cert-file="$LAB/pki/apiserver.crt" --tls-private-key-file="$LAB/pki/apiserver.key" --client-ca-file="$LAB/pki/ca.crt" \
    --service-account-issuer=https://kubernetes.default.svc.cluster.local \
    --service-account-key-file="$LAB/pki/accounts.key" --service-account-signing-key-file="$LAB/pki/accounts.key" \
    --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction --allow-privileged=true \
    --feature-gates=MutatingAdmissionPolicy=true --runtime-config=admissionregistration.k8s.io/v1beta1=true \
    --kubelet-client-certificate="$LAB/pki/apiserver-kubelet.crt" --kubelet-client-key="$LAB/pki/apiserver-kubelet.key" \
    --kubelet-certificate-authority="$LAB/pki/ca.crt" --kubelet-preferred-address-types=InternalIP \
    --requestheader-client-ca-file="$LAB/pki/ca.crt" --requestheader-allowed-names=front-proxy-client \
    --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group \
    --requestheader-extra-headers-prefix=X-Remote-Extra- \
    --proxy-client-cert-file="$LAB/pki/front-proxy.crt" --proxy-client-key-file="$LAB/pki/front-proxy.key"
  wait_for containerd in_node ctr version
  "$here/pack.sh" "$LAB/run/init.tar" lab/init:1 "$binaries/init"
  import "$LAB/run/init.tar"
  wait_for kube-apiserver kubectl get --raw /readyz
}

start_node() {
  local started; started="$(date -u +%Y-%m-%dT%H:%M:%SZ)"
  # With one client for each controller, the default rate limit causes delays of seconds.
  start kube-controller-manager "$binaries/kube-controller-manager" --kubeconfig="$LAB/pki/controllers.conf" \
    --service-account-private-key-file="$LAB/pki/accounts.key" --root-ca-file="$LAB/pki/ca.crt" \
    --use-service-account-credentials=true --kube-api-qps=300 --kube-api-burst=600 --leader-elect=false --bind-address=127.0.0.1
  start kube-scheduler "$binaries/kube-scheduler" --kubeconfig="$LAB/pki/scheduler.conf" --leader-elect=false --bind-address=127.0.0.1
  start kubelet "$binaries/kubelet" --config="$LAB/configuration/kubelet.yaml" --kubeconfig="$LAB/pki/kubelet.conf" \
    --hostname-override=lab --node-ip="$(sed 's,/[0-9]*,,g' <<<"$NODES")"
  start kube-proxy "$binaries/kube-proxy" --config="$LAB/configuration/proxy.yaml"
  start coredns "$binaries/coredns" -conf "$LAB/configuration/Corefile"
  start provisioner "$binaries/provisioner" "$API_SERVER" "$LAB/pki" "$LAB/volumes"
  kubectl apply -f "$here/storage.yaml" >/dev/null
  wait_for "the node" kubectl wait --for=condition=Ready node/lab --timeout=0
  # Without this service account no pod can be created.
  wait_for "the default service account" kubectl get serviceaccount default
  say "Kubernetes is up on $store; its node was started at $started"
}

kubectl() { "${binaries:-}/kubectl" --kubeconfig "$LAB/pki/admin.conf" "$@"; }

import() {
  in_node ctr --namespace k8s.io images import "$(realpath "$1")" >>"$LAB/log/images.log" 2>&1 ||
    die "$1 could not be imported; see $LAB/log/images.log"
}

main "$@"
