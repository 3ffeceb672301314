# Sourced after control-plane.sh. A client that writes through the load balancer, and a Deployment on the worker.
# shellcheck disable=SC2154 # environment.sh sets root
WRITES="$STATE/log/worker/writer.log"
CONTAINERS="$STATE/machines/containers"
# The writes that a restore may undo, and those that it must.
UNCERTAIN="$STATE/machines/uncertain" UNDONE="$STATE/machines/undone"

start_workload() {
  kubectl create serviceaccount writer
  kubectl create rolebinding writer --clusterrole=edit --serviceaccount=default:writer
  kubectl create deployment workload --image=lab/init:1 --replicas=0
  with worker start writer env --ignore-environment "$root/tests/kubeadm/node/writer.sh" "https://$ENDPOINT" \
    "$(kubectl create token writer --duration=24h)"
  touch "$CONTAINERS" "$UNCERTAIN" "$UNDONE"
}

writes_since() { awk -v since="$1" '$2 == 201 && $1 >= since { print "configmap/" $3 }' "$WRITES" | sort; }
acknowledged_writes() { writes_since 0 | comm -23 - "$UNCERTAIN"; }
has_more_writes() { [ "$(acknowledged_writes | wc -l)" -gt "$1" ]; }
wait_for_writes() { eventually "new writes" has_more_writes "$(($(acknowledged_writes | wc -l) + 5))"; }

# undo_writes TIME: expects the writes so far to end at this Unix time. A request takes up to five seconds.
undo_writes() {
  writes_since "$(($1 - 1))" >"$UNCERTAIN"
  writes_since "$(($1 + 6))" >"$UNDONE"
}

# Checks that writes succeed, and that the API server of each node has all acknowledged ones.
verify_writes() {
  local name acknowledged stored lost
  wait_for_writes
  acknowledged="$(acknowledged_writes)"
  for name in "${CONTROL_PLANES[@]}"; do
    stored="$(kubectl --server="https://$NETWORK.${NUMBER[$name]}:6443" get configmaps --output=name | sort)"
    lost="$(comm -23 <(echo "$acknowledged") <(echo "$stored"))"
    [ -z "$lost" ] || die "$name lacks acknowledged writes: $lost"
    [ -z "$(comm -12 "$UNDONE" - <<<"$stored")" ] || die "$name has writes from after the restored time"
  done
}

# Checks that a new pod starts, and that all earlier containers still run.
verify_pods() {
  local replicas=$(($(wc -l <"$CONTAINERS") + 1)) running
  eventually "the Deployment to be scaled" kubectl scale deployment workload --replicas="$replicas"
  eventually "$replicas pods" kubectl wait deployment workload --for=jsonpath='{.status.readyReplicas}'="$replicas"
  running="$(kubectl get pods --output=jsonpath='{range .items[*]}{.status.containerStatuses[0].containerID}{"\n"}{end}' | sort)"
  [ -z "$(comm -23 "$CONTAINERS" - <<<"$running")" ] || die "a container of the workload was replaced"
  echo "$running" >"$CONTAINERS"
}

# describe_writes SINCE: summarises the writes since this Unix time.
describe_writes() {
  awk -v since="$1" '
    $1 < since { next }
    $2 != 201 { failed++; next }
    { if (count++ && $1 - last > pause) pause = $1 - last; last = $1 }
    END { printf "%d writes acknowledged, %d failed, longest pause %d s\n", count, failed, pause }' "$WRITES"
}
