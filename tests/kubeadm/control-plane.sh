# Sourced. Creates and changes a Kubernetes with the real kubeadm, on the machines of machines.sh. It has no kube-proxy and no DNS.
# shellcheck disable=SC2034,SC2154 # it shares variables with the lab's scripts
. "$(dirname "${BASH_SOURCE[0]}")/machines.sh"

ETCD_IMAGE=registry.k8s.io/etcd:3.7.5-0
METASTORE_IMAGE=registry.example/metastore/etcd:3.7.5-metastore-0.1.0
PATCHES="$STATE/machines/patches"
TOKEN=abcdef.0123456789abcdef
CERTIFICATE_KEY="$(printf %064d 1)"

kubectl() { on worker kubectl --kubeconfig=admin.conf --request-timeout=30s "$@"; }

# build_release MINOR: compiles the Kubernetes that v<MINOR>/go.mod pins, in about 15 CPU minutes, and prints its directory.
build_release() { "$root/tests/kubeadm/build.sh" "$1" kubeadm kubelet kube-apiserver kube-controller-manager kube-scheduler; }

# install_release RELEASE: gives all machines its binaries and images. RELEASE is a minor version, or a directory.
install_release() {
  local directory="$1" name component image
  [ -d "$directory" ] || directory="$(build_release "$1")"
  for name in "${!NUMBER[@]}"; do ln -sf "$(realpath "$directory")"/{kubeadm,kubelet} "$STATE/machines/$name/bin/"; done
  for component in kube-apiserver kube-controller-manager kube-scheduler; do
    image="registry.k8s.io/$component:$(installed_version)"
    pack "$image" "$directory/$component"
    pull "$image"
  done
}

installed_version() { on cp1 kubeadm version --output=short; }

pull() {
  local name
  for name in "${CONTROL_PLANES[@]}"; do on "$name" crictl pull "$1"; done
}

# pack_metastore BINARY: creates its image, and the binary of the machines.
pack_metastore() {
  mkdir -p "$IMAGES"
  strip --strip-debug -o "$IMAGES/metastore" "$1"
  pack "$METASTORE_IMAGE" "$IMAGES/metastore"
}

# create_control_plane IMAGE: runs `kubeadm init` and the joins, with this image for the store.
create_control_plane() {
  local name
  pull "$1"
  write_patches
  init_configuration "$1" >"$(home_of cp1)/init.yaml"
  on cp1 kubeadm init --config=init.yaml
  on cp1 cat /etc/kubernetes/admin.conf >"$(home_of worker)/admin.conf"
  for name in cp2 cp3 worker; do join_node "$name"; done
}

join_node() {
  {
    node_configuration JoinConfiguration
    echo "discovery: { bootstrapToken: { apiServerEndpoint: '$ENDPOINT', token: $TOKEN, unsafeSkipCAVerification: true } }"
    [ "$1" = worker ] || echo "controlPlane: { certificateKey: '$CERTIFICATE_KEY' }"
  } >"$(home_of "$1")/join.yaml"
  [ "$1" = worker ] || on cp1 kubeadm init phase upload-certs --upload-certs --config=init.yaml
  on "$1" kubeadm join --config=join.yaml
}

# Upgrades all nodes to the installed release.
upgrade_nodes() {
  local name command=apply
  # On a busy machine a kubelet can still be recovering from the previous step, and kubeadm would refuse.
  eventually "the nodes to be ready" kubectl wait nodes --all --for=condition=Ready
  for name in "${CONTROL_PLANES[@]}" worker; do
    upgrade_configuration 5m >"$(home_of "$name")/upgrade.yaml"
    on "$name" kubeadm upgrade "$command" --config=upgrade.yaml
    command=node
  done
  for name in "${!NUMBER[@]}"; do on "$name" systemctl restart kubelet; done
}

# Three control planes on few cores respond slowly, and an API server with watches uses its whole grace period.
# The pod of the store stays as kubeadm writes it.
write_patches() {
  local component
  mkdir -p "$PATCHES"
  for component in kube-apiserver kube-controller-manager kube-scheduler; do
    echo "spec: { terminationGracePeriodSeconds: 5, containers: [{ name: $component, livenessProbe: { failureThreshold: 60 } }] }" \
      >"$PATCHES/$component.yaml"
  done
}

node_configuration() {
  cat <<EOF
apiVersion: kubeadm.k8s.io/v1beta4
kind: $1
nodeRegistration: { imagePullPolicy: Never, ignorePreflightErrors: [SystemVerification] }
patches: { directory: $PATCHES }
EOF
}

init_configuration() {
  local election="{ name: leader-elect-lease-duration, value: 40s }, { name: leader-elect-renew-deadline, value: 30s }"
  node_configuration InitConfiguration
  cat <<EOF
bootstrapTokens: [{ token: $TOKEN }]
certificateKey: "$CERTIFICATE_KEY"
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(installed_version)
controlPlaneEndpoint: $ENDPOINT
encryptionAlgorithm: ECDSA-P256
etcd: { local: { imageRepository: ${1%/*}, imageTag: ${1##*:} } }
controllerManager: { extraArgs: [$election] }
scheduler: { extraArgs: [$election] }
dns: { disabled: true }
proxy: { disabled: true }
---
$(kubelet_configuration | grep -E '^(apiVersion|kind|cgroupDriver|failSwapOn|oomScoreAdj|imageGC|evictionHard)')
failCgroupV1: false
featureGates: { KubeletCrashLoopBackOffMax: true }
crashLoopBackOff: { maxContainerRestartPeriod: 20s }
EOF
}

# upgrade_configuration TIMEOUT: after the timeout kubeadm gives up on a static pod. The check CreateJob needs the real pause image.
upgrade_configuration() {
  local ignored="SystemVerification, CreateJob, CoreDNSUnsupportedPlugins, CoreDNSMigration"
  local common="imagePullPolicy: Never, ignorePreflightErrors: [$ignored], patches: { directory: $PATCHES }"
  cat <<EOF
apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
apply: { kubernetesVersion: $(installed_version), forceUpgrade: true, $common }
node: { $common }
timeouts: { upgradeManifests: $1 }
EOF
}

# etcdctl NAME ARGUMENT...: asks the member of this machine.
etcdctl() {
  local pki=/etc/kubernetes/pki/etcd
  on "$1" etcdctl --cacert=$pki/ca.crt --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "${@:2}"
}

# is_serving NAME etcd|metastore: whether the machine runs this store, and its member and its API server are ready.
is_serving() {
  local metrics actual=etcd
  metrics="$(on "$1" curl --silent --fail --max-time 10 http://127.0.0.1:2381/metrics)" || return
  if grep -q ^metastore_ <<<"$metrics"; then actual=metastore; fi
  [ "$actual" = "$2" ] && on "$1" curl --fail --fail-early --max-time 10 --cacert /etc/kubernetes/pki/ca.crt \
    http://127.0.0.1:2381/readyz "https://$1:6443/readyz"
}

# page_block PAGE BLOCK: prints the code block that follows the comment `<!-- kubeadm: BLOCK -->`.
page_block() {
  sed -n "/<!-- kubeadm: $2 -->/,/\`\`\`\$/p" "$1" | sed '1,2d;$d' | grep . || die "$1 has no block $2"
}

# eventually WHAT COMMAND...: like wait_for, for commands that are too expensive to run ten times a second.
eventually() { wait_for "$1" succeed_or_pause "${@:2}"; }
succeed_or_pause() { "$@" || { sleep 2; false; }; }
