#!/usr/bin/env bash
# Runs a second control plane on the lab's node: kube-apiserver, and etcd unless it is external, as static pods with the manifests and
# certificates that kubeadm creates. Prints the kubeconfig of its administrator.
#   tests/kubernetes/lab/kubeadm.sh local IMAGE               runs IMAGE, such as metastore:0.1.0, instead of the image of etcd
#   tests/kubernetes/lab/kubeadm.sh external URL DIRECTORY    uses this etcd, with ca.crt, tls.crt and tls.key in DIRECTORY
#   tests/kubernetes/lab/kubeadm.sh stop                      deletes the pods and their data
set -euo pipefail
. "$(dirname "$0")/lab.sh"
is_up || die "the lab is not up"
# The node has $LAB/var as /var. kubeadm's default directories are in /etc, which the node shares with this machine.
directory=/var/lib/kubeadm
host_directory="$LAB$directory"
manifests="$LAB/configuration/manifests"
# kubeadm selects the flags of etcd by this tag, so it has to begin with the version of etcd that the member is compatible with.
repository=lab/metastore tag=3.7.5-metastore

main() {
  case "${1:-} $#" in
    "local 2")
      binaries="$("$here/build.sh" kubeadm)"
      in_node ctr --namespace k8s.io images tag --force "docker.io/library/$2" "docker.io/$repository/etcd:$tag" >/dev/null
      create "{ local: { imageRepository: $repository, imageTag: $tag } }"
      phase etcd local --dry-run
      start_pods
      ;;
    "external 3")
      binaries="$("$here/build.sh" kubeadm)"
      install -D -m 600 "$3/ca.crt" "$host_directory/pki/etcd/ca.crt"
      install -m 600 "$3/tls.crt" "$host_directory/pki/apiserver-etcd-client.crt"
      install -m 600 "$3/tls.key" "$host_directory/pki/apiserver-etcd-client.key"
      create "{ external: { endpoints: [\"$2\"], caFile: $directory/pki/etcd/ca.crt,
        certFile: $directory/pki/apiserver-etcd-client.crt, keyFile: $directory/pki/apiserver-etcd-client.key } }"
      start_pods
      ;;
    "stop 1") stop ;;
    *) die "usage: kubeadm.sh local IMAGE | external URL DIRECTORY | stop" ;;
  esac
}

# create ETCD: creates the certificates and the manifest of kube-apiserver. ETCD is the field `etcd` of kubeadm's configuration.
create() {
  mkdir -p "$host_directory"
  configuration "$1" >"$host_directory/kubeadm.yaml"
  phase certs all
  phase kubeconfig super-admin --kubeconfig-dir="$directory"
  phase control-plane apiserver --dry-run
}

# The kubelet starts the pods when their manifests appear.
start_pods() {
  mv "$host_directory"/manifests/*.yaml "$manifests/"
  echo "$host_directory/super-admin.conf"
}

configuration() {
  cat <<EOF
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: "$NODE", bindPort: 7443 }
nodeRegistration: { name: lab }
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $("$binaries/kubeadm" version --output=short)
certificatesDir: $directory/pki
imageRepository: lab
networking: { serviceSubnet: "$SERVICES" }
etcd: $1
EOF
}

# phase NAME... [FLAG...]: runs a phase of `kubeadm init`. With --dry-run it only writes manifests, and not to /etc/kubernetes.
phase() {
  in_node env KUBEADM_INIT_DRYRUN_DIR="$directory/manifests" \
    "$binaries/kubeadm" init phase "$@" --config="$directory/kubeadm.yaml" >>"$LAB/log/kubeadm.log" 2>&1 ||
    die "kubeadm init phase $* failed; see $LAB/log/kubeadm.log"
}

stop() {
  rm -f "$manifests"/{etcd,kube-apiserver}.yaml
  wait_for "the static pods to be deleted" are_deleted
  rm -rf "$host_directory" "$LAB/var/lib/etcd"
}

are_deleted() {
  local pods
  pods="$("$METASTORE_CACHE/kubernetes/programs/kubectl" --kubeconfig "$LAB/pki/admin.conf" --namespace kube-system \
    get pods etcd-lab kube-apiserver-lab --ignore-not-found --output=name)" && [ -z "$pods" ]
}

main "$@"
