# Sourced by up.sh and worker.sh. Creates the configuration files of the node's daemons in $LAB/configuration.

write_configuration() {
  mkdir -p "$LAB"/configuration/{network,manifests}
  containerd_configuration >"$LAB/configuration/containerd.toml"
  network_configuration >"$LAB/configuration/network/10-lab.conflist"
  kubelet_configuration >"$LAB/configuration/kubelet.yaml"
  proxy_configuration >"$LAB/configuration/proxy.yaml"
  dns_configuration >"$LAB/configuration/Corefile"
  echo "nameserver $NAME_SERVER" >"$LAB/configuration/resolv.conf"
}

# Lowering oom_score_adj needs CAP_SYS_RESOURCE, which root in a container often does not have.
containerd_configuration() {
  cat <<EOF
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.internal.v1.opt"]
[grpc]
  address = "/run/containerd/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "lab/init:1"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".containerd]
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$LAB/configuration/network"
EOF
}

network_configuration() {
  local subnet ranges="" routes=""
  for subnet in ${PODS//,/ }; do
    ranges+="${ranges:+, }[{ \"subnet\": \"$subnet\" }]"
    case "$subnet" in
      *:*) routes+="${routes:+, }{ \"dst\": \"::/0\" }" ;;
      *) routes+="${routes:+, }{ \"dst\": \"0.0.0.0/0\" }" ;;
    esac
  done
  cat <<EOF
{ "cniVersion": "0.4.0", "name": "lab", "plugins": [
  { "type": "bridge", "bridge": "pods", "isGateway": true, "ipMasq": false, "hairpinMode": true,
    "ipam": { "type": "host-local", "ranges": [$ranges], "routes": [$routes], "dataDir": "/run/addresses" } },
  { "type": "portmap", "capabilities": { "portMappings": true } }
] }
EOF
}

kubelet_configuration() {
  cat <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: false }, webhook: { enabled: true }, x509: { clientCAFile: $LAB/pki/ca.crt } }
authorization: { mode: Webhook }
tlsCertFile: $LAB/pki/kubelet.crt
tlsPrivateKeyFile: $LAB/pki/kubelet.key
address: "$NODE"
staticPodPath: $LAB/configuration/manifests
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
cgroupRoot: /$GROUP
clusterDomain: cluster.local
clusterDNS: ["$NAME_SERVER"]
resolvConf: $LAB/configuration/resolv.conf
healthzBindAddress: 127.0.0.1
failSwapOn: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
evictionHard: { memory.available: 50Mi, nodefs.available: "1%", imagefs.available: "1%", nodefs.inodesFree: "1%" }
nodeStatusUpdateFrequency: 2s
nodeStatusReportFrequency: 10s
syncFrequency: 10s
maxPods: 60
EOF
}

# The conntrack limits apply to the whole host, so they are not changed.
proxy_configuration() {
  cat <<EOF
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: { kubeconfig: $LAB/pki/proxy.conf }
mode: nftables
hostnameOverride: lab
clusterCIDR: "$PODS"
bindAddress: "$NODE"
oomScoreAdj: 0
healthzBindAddress: 127.0.0.1:10256
conntrack: { maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s }
nftables: { minSyncPeriod: 0s }
EOF
}

# Only names of pods and services are resolved.
dns_configuration() {
  cat <<EOF
cluster.local:53 in-addr.arpa:53 ip6.arpa:53 {
  bind $NODE
  errors
  kubernetes cluster.local in-addr.arpa ip6.arpa {
    kubeconfig $LAB/pki/admin.conf lab
    ttl 5
    pods insecure
  }
  cache 5
}
.:53 {
  bind $NODE
  template ANY ANY . {
    rcode NXDOMAIN
  }
}
EOF
}
