#!/usr/bin/env bash
# Measures etcd and MetaStore as the store of a Kubernetes control plane, and writes results.json and the pages (page.sh).
# KWOK simulates the nodes, so there are no kubelets and no containers. All servers listen on a loopback address of their own.
#   NODES          number of nodes, by default 1000
#   PODS           number of pods, a multiple of 50, by default 5000
#   RUNS           number of runs with each store, by default 5
#   OUTPUT         another directory for results.json and its page; the manual is then not changed
# The variables of ../member.sh select the member; METASTORE is another name for METASTORE_BIN.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/benches/member.sh"
lab="$root/tests/kubernetes/lab"
nodes="${NODES:-1000}" pods="${PODS:-5000}" runs="${RUNS:-5}" output="${OUTPUT:-$here}"
DEPLOYMENTS=50 ZONES=5 IDLE_SECONDS=60
store_flags=(--quota-backend-bytes=8589934592 --log-level=warn --client-cert-auth --peer-client-cert-auth)

# certificates.sh uses these variables, too.
LAB="$(mktemp -d "${TMPDIR:-/tmp}/metastore-kubernetes.XXXXXX")"
NODE=127.0.37.1 API_SERVICE=10.96.0.1 API_SERVER=https://127.0.37.1:6443
# shellcheck source=tests/kubernetes/lab/certificates.sh
. "$lab/certificates.sh"

main() {
  trap cleanup EXIT
  check_options
  build
  exec 9>"$METASTORE_CACHE/kubernetes/.bench.lock"
  flock --nonblock 9 || die "another run of this benchmark uses $NODE"
  make_certificates
  (cd "$LAB/pki" && certificate store /CN=store "IP:$NODE" && certificate apiserver-store /CN=kube-apiserver-etcd-client)
  local number store
  for number in $(seq "$runs"); do
    for store in etcd MetaStore; do
      say "run $number of $runs with $store"
      measure "$store"
    done
    # An interrupted benchmark keeps the runs that both stores have finished.
    write_results
    "$here/page.sh" "$output"
  done
}

check_options() {
  local number
  for number in "$nodes" "$pods" "$runs"; do
    [[ "$number" =~ ^[1-9][0-9]*$ ]] || die "NODES, PODS and RUNS must be positive integers, not $number"
  done
  [ $((pods % DEPLOYMENTS)) -eq 0 ] || die "PODS must be a multiple of $DEPLOYMENTS, not $pods"
  [ "$nodes" -ge "$ZONES" ] || die "NODES must be at least $ZONES, not $nodes"
  mkdir -p "$output"
  command -v jq >/dev/null || install_packages "this benchmark" jq
}

build() {
  binaries="$("$lab/build.sh" kwok)"
  etcd="$("$root/tests/reference/build.sh")/etcd"
  METASTORE_BIN="${METASTORE_BIN:-${METASTORE:-}}"
  select_member
}

# measure STORE: applies the load to a new control plane with this store, and adds the values to $LAB/STORE.samples.
measure() {
  local before
  rm -rf "$LAB/run"
  mkdir "$LAB/run"
  start_control_plane "$1"
  create_nodes
  kubectl get --raw /metrics >"$LAB/run/before"
  before="$(cpu_seconds)"
  start lists list_objects
  phase create create_pods
  phase update update_pods
  phase drain drain_zone
  phase idle sleep "$IDLE_SECONDS"
  phase delete kubectl delete deployments --all --cascade=foreground --timeout=30m
  kubectl get --raw /metrics >"$LAB/run/after"
  figure cpu_s "$(subtract "$(cpu_seconds)" "$before")"
  figure memory_mib "$(awk '$1 == "VmHWM:" { print $2 / 1024 }' "/proc/$store/status")"
  figure data_mib "$(du --summarize --block-size=1K "$LAB/run/data" | awk '{ print $1 / 1024 }')"
  figure list_p99_ms "$(p99 LIST)"
  figure write_p99_ms "$(p99 'POST|PUT|PATCH|APPLY|DELETE|DELETECOLLECTION')"
  stop
  jq --null-input --raw-input '[inputs / " " | { (.[0]): (.[1] | tonumber) }] | add' "$LAB/run/figures" >>"$LAB/$1.samples"
}

start_control_plane() {
  local binary="$etcd" clients="https://$NODE:2379" peers="https://$NODE:2380" file configuration=()
  [ "$1" = etcd ] || binary="$METASTORE_BIN"
  start store "$binary" --name=store --data-dir="$LAB/run/data" "${store_flags[@]}" \
    --{,peer-}cert-file="$LAB/pki/store.crt" --{,peer-}key-file="$LAB/pki/store.key" --{,peer-}trusted-ca-file="$LAB/pki/ca.crt" \
    --listen-client-urls="$clients" --advertise-client-urls="$clients" \
    --listen-peer-urls="$peers" --initial-advertise-peer-urls="$peers" --initial-cluster="store=$peers"
  store=$!
  start kube-apiserver "$binaries/kube-apiserver" --etcd-servers="$clients" --etcd-cafile="$LAB/pki/ca.crt" \
    --etcd-certfile="$LAB/pki/apiserver-store.crt" --etcd-keyfile="$LAB/pki/apiserver-store.key" \
    --bind-address="$NODE" --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/16 \
    --tls-cert-file="$LAB/pki/apiserver.crt" --tls-private-key-file="$LAB/pki/apiserver.key" --client-ca-file="$LAB/pki/ca.crt" \
    --service-account-issuer=https://kubernetes.default.svc.cluster.local \
    --service-account-key-file="$LAB/pki/accounts.key" --service-account-signing-key-file="$LAB/pki/accounts.key" \
    --authorization-mode=RBAC
  wait_for 300 kubectl get --raw /readyz
  # With the default rate limits of these clients, the time until all pods run would not depend on the store.
  start kube-controller-manager "$binaries/kube-controller-manager" --kubeconfig="$LAB/pki/controllers.conf" \
    --service-account-private-key-file="$LAB/pki/accounts.key" --root-ca-file="$LAB/pki/ca.crt" --use-service-account-credentials=true \
    --kube-api-qps=5000 --kube-api-burst=5000 --leader-elect=false --bind-address="$NODE"
  start kube-scheduler "$binaries/kube-scheduler" --kubeconfig="$LAB/pki/scheduler.conf" \
    --kube-api-qps=5000 --kube-api-burst=5000 --leader-elect=false --bind-address="$NODE"
  for file in "$here/kwok.yaml" "$binaries"/definitions/kwok/*.yaml; do configuration+=(--config="$file"); done
  start kwok "$binaries/kwok" --kubeconfig="$LAB/pki/admin.conf" --v=WARN "${configuration[@]}"
  # Without this service account no pod can be created.
  wait_for 300 kubectl get serviceaccount default
}

create_nodes() {
  local number
  for number in $(seq "$nodes"); do
    sed "s/NAME/zone-$((number % ZONES))-node-$number/; s/ZONE/zone-$((number % ZONES))/" "$here/node.yaml"
  done >"$LAB/run/nodes.yaml"
  kubectl create --filename="$LAB/run/nodes.yaml" >>"$LAB/run/load.log"
  wait_for 600 all_nodes_are_ready
}
all_nodes_are_ready() { [ "$(kubectl get nodes --no-headers | grep --count ' Ready ')" -eq "$nodes" ]; }

create_pods() {
  local number
  for number in $(seq "$DEPLOYMENTS"); do
    sed "s/NAME/app-$number/; s/REPLICAS/$((pods / DEPLOYMENTS))/" "$here/deployment.yaml"
  done >"$LAB/run/deployments.yaml"
  kubectl create --filename="$LAB/run/deployments.yaml"
  wait_for_pods
}

# Replaces all pods, as a new version of the application does.
update_pods() {
  kubectl set image deployments --all server=registry.example/shop/server:1.0.1
  wait_for_pods
}

# Evicts the pods of all nodes in a zone, and waits until they run elsewhere.
drain_zone() {
  kubectl taint nodes --selector=topology.kubernetes.io/zone=zone-0 maintenance=:NoExecute
  wait_for 600 zone_is_empty
  wait_for_pods
}
zone_is_empty() {
  local list
  list="$(kubectl get pods --output=wide --no-headers)" && ! grep --quiet ' zone-0-node-' <<<"$list"
}

wait_for_pods() { kubectl rollout status deployments --timeout=30m; }

# Lists all objects in pages of 500 every few seconds, as dashboards and administrators do.
list_objects() {
  while kubectl get pods,deployments,nodes --all-namespaces >/dev/null; do sleep 5; done
}

kubectl() { "$binaries/kubectl" --kubeconfig="$LAB/pki/admin.conf" "$@"; }

# phase NAME COMMAND...: runs the command, and records its duration and the CPU time of the store.
phase() {
  local name="$1" started="$EPOCHREALTIME" cpu; cpu="$(cpu_seconds)"; shift
  "$@" >>"$LAB/run/load.log"
  figure "${name}_s" "$(subtract "$EPOCHREALTIME" "$started")"
  figure "${name}_cpu_s" "$(subtract "$(cpu_seconds)" "$cpu")"
}
figure() { echo "$1 $2" >>"$LAB/run/figures"; }
subtract() { awk "BEGIN { print $1 - $2 }"; }
# Prints the CPU time that the store has used since its start.
cpu_seconds() { awk -v ticks="$(getconf CLK_TCK)" '{ print ($14 + $15) / ticks }' "/proc/$store/stat"; }

# p99 VERBS: prints the 99th percentile of the duration of these requests in milliseconds. As in Prometheus, it is interpolated between
# the bounds of a bucket.
p99() {
  awk -v verbs=",verb=\"($1)\"" '
    !/^apiserver_request_duration_seconds_bucket/ || $0 !~ verbs { next }
    { match($0, /,le="[^"]*/); bound = substr($0, RSTART + 5, RLENGTH - 5) }
    !(bound in total) { bounds[++count] = bound }
    { total[bound] += FILENAME ~ /before$/ ? -$NF : $NF }
    END {
      rank = 0.99 * total["+Inf"]
      if (rank == 0) exit 1
      for (i = 1; total[bounds[i]] < rank; i++) { below = total[bounds[i]]; from = bounds[i] }
      to = bounds[i] == "+Inf" ? from : bounds[i]
      print 1000 * (from + (to - from) * (rank - below) / (total[bounds[i]] - below))
    }' "$LAB/run/before" "$LAB/run/after"
}

# start NAME COMMAND...: starts a server in the background.
start() {
  local name="$1"; shift
  "$@" >"$LAB/run/$name.log" 2>&1 </dev/null 9>&- &
  servers+=($!)
}
servers=()

# Kills the servers. Their data is not reused.
stop() {
  [ ${#servers[@]} -eq 0 ] || { kill -KILL "${servers[@]}" && wait "${servers[@]}"; } 2>/dev/null || true
  servers=()
}

cleanup() {
  local code=$?
  stop
  rm -rf "$LAB/run/data"
  if [ "$code" -ne 0 ] && [ -d "$LAB/run" ]; then say "failed; the logs are in $LAB/run"; else rm -rf "$LAB"; fi
}

# wait_for SECONDS COMMAND...: waits until the command succeeds.
wait_for() {
  local deadline=$((SECONDS + $1)) server; shift
  until "$@" >/dev/null 2>&1; do
    for server in "${servers[@]}"; do kill -0 "$server" 2>/dev/null || die "a server has exited"; done
    [ "$SECONDS" -lt "$deadline" ] || die "timeout: $*"
    sleep 0.2
  done
}

write_results() {
  jq --null-input --slurpfile etcd "$LAB/etcd.samples" --slurpfile metastore "$LAB/MetaStore.samples" \
    --arg commit "$commit" --arg date "$(date -u +%F)" --arg flags "${store_flags[*]}" \
    --arg etcd_version "$("$etcd" --version | sed -n 's/^etcd Version: //p')" --argjson nodes "$nodes" --argjson pods "$pods" \
    --arg machine "$(nproc) cores, $(awk '$1 == "MemTotal:" { printf "%.0f GiB", $2 / 1048576 }' /proc/meminfo)" \
    '{ $commit, $date, $machine, $flags, $etcd_version, $nodes, $pods, samples: { etcd: $etcd, MetaStore: $metastore } }' >"$output/results.json"
}

main "$@"
