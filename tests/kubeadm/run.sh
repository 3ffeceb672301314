#!/usr/bin/env bash
# Switches three control-plane nodes of the real kubeadm to MetaStore and back, and repairs and restores them, with the commands
# of docs/en/kubeadm.md and deleted-objects.md. Needs root.
#   tests/kubeadm/run.sh                       runs all steps, and deletes the machines
#   tests/kubeadm/run.sh STEP...               runs these steps, and keeps the machines until the step `delete`
#   tests/kubeadm/run.sh on NAME COMMAND...    runs a command on cp1, cp2, cp3 or worker
#   KUBEADM_FROM, KUBEADM_TO   Kubernetes before and after the upgrade: by default 1.36 and 1.37, or a directory with kubeadm,
#                              kubelet, kube-apiserver, kube-controller-manager and kube-scheduler
#   METASTORE_BIN              the metastore binary; built if unset
set -euo pipefail
. "$(dirname "$0")/control-plane.sh"
. "$root/scripts/packages.sh"
. "$root/tests/kubeadm/workload.sh"
. "$root/tests/kubeadm/undelete.sh"
STEPS=(build create undo_first switch set_variables undelete repair restore upgrade rejoin return_to_etcd rollback recover)
FROM="${KUBEADM_FROM:-1.36}" TO="${KUBEADM_TO:-1.37}"
PAGE="$root/docs/en/kubeadm.md"

main() {
  [ "$(id -u)" -eq 0 ] || die "the machines need root: they are namespaces and cgroups"
  if [ "${1:-}" = on ]; then "$@"; return; fi
  for step; do [[ " ${STEPS[*]} delete " == *" $step "* ]] || die "unknown step $step; available: ${STEPS[*]} delete"; done
  if [ $# -eq 0 ]; then
    ! with worker is_up || die "the machines are in use; if no test runs, delete them with \`$0 delete\`"
    trap delete_machines EXIT
    set -- "${STEPS[@]}"
  fi
  for step; do
    say "$step"
    started="$EPOCHSECONDS"
    "step_$step"
  done
}

step_build() {
  local release
  for release in "$FROM" "$TO"; do [ -d "$release" ] || build_release "$release" >/dev/null; done
  pack_metastore "${METASTORE_BIN:-$(make --silent --no-print-directory --directory="$root" build)}"
  # With the same dependencies as the tests of the operator.
  "$root/scripts/cargo.sh" build "${operator_packages[@]}" --bins --test e2e
  cp "$CARGO_TARGET_DIR/debug/kubectl-metastore" "$IMAGES/"
}

step_create() {
  create_machines
  install_release "$FROM"
  pack "$ETCD_IMAGE" "$METASTORE_CACHE/reference/etcd"
  create_control_plane "$ETCD_IMAGE"
  start_workload
  verify etcd
}

step_undo_first() {
  manual prepare cp1
  manual switch cp1
  expect_store metastore cp1
  wait_for_writes
  manual undo cp1
  verify etcd
}

step_switch() {
  manual prepare cp1 cp2 cp3
  manual switch cp1 cp2 cp3
  manual configure cp1
  verify metastore
}

# Turns on repairs and backups. The manual does this with `kubectl edit`.
step_set_variables() {
  local variables='[{ name: ETCD_AUTO_REPAIR, value: "true" }, { name: ETCD_BACKUP_DIR, value: /var/lib/etcd/backups }'
  # The default would need a share of the test machine's disk.
  variables+=', { name: ETCD_BACKUP_RESERVE_BYTES, value: 1Gi }]'
  kubectl get configmap kubeadm-config --namespace=kube-system --output=yaml |
    sed -E "s|^( {6})local:|&\n\1  extraEnvs: $variables|" | kubectl replace --filename=-
  upgrade_nodes
  verify metastore
}

step_undelete() {
  undelete_namespace
  stop_deletion
  verify metastore
}

# Damages the files of the first node, whose flags name no other member.
step_repair() {
  local before
  before="$(member_id cp1)"
  # shellcheck disable=SC2016 # the machine's shell expands it
  on cp1 sh -ec 'pkill -STOP -x etcd
    for file in $(find /var/lib/etcd/ -name CURRENT); do echo damaged >"$file"; done
    pkill -KILL -x etcd'
  eventually "cp1 to repair itself" grep -rq 'this member is repaired' "$STATE/log/cp1/pods"
  [ "$(member_id cp1)" != "$before" ] || die "cp1 has kept its ID"
  verify metastore
}

step_restore() {
  local time uid
  kubectl create namespace orders
  uid="$(kubectl create secret generic key --namespace=orders --output=jsonpath='{.metadata.uid}')"
  wait_for_writes
  time="$EPOCHSECONDS"
  eventually "a minute to pass" has_passed "$((time + 60))"
  kubectl delete namespace orders
  etcdctl cp1 compact "$(etcdctl cp1 get none --write-out=fields | sed -n 's/"Revision" : //p')"

  manual stop cp1 cp2 cp3
  restored_time="$(date --utc --date="@$time" +%FT%TZ)" manual select-time cp1
  copy_saved_state
  manual restore-time cp1 cp2 cp3
  undo_writes "$time"
  manual resume cp1 cp2 cp3
  verify metastore
  [ "$(kubectl get secret key --namespace=orders --output=jsonpath='{.metadata.uid}')" = "$uid" ] || die "the Secret is not restored"
}

step_upgrade() {
  install_release "$TO"
  upgrade_nodes
  verify metastore
}

step_rejoin() {
  on cp3 kubeadm reset --force
  expect_voters 2
  eventually "the Node to be deleted" kubectl delete node cp3 --ignore-not-found
  join_node cp3
  verify metastore
}

step_return_to_etcd() {
  manual stop cp1 cp2 cp3
  manual save cp1
  copy_saved_state
  manual restore cp1 cp2 cp3
  manual "etcd-image start" cp1 cp2 cp3
  manual "etcd-image configure" cp1
  verify etcd
}

# The route that the manual warns of.
step_rollback() {
  manual prepare cp1 cp2 cp3
  manual "configure switch" cp1
  expect_store metastore cp1
  balance disable cp1 cp2
  upgrade_configuration 90s >"$(home_of cp2)/upgrade.yaml"
  on cp2 sh -c "kubeadm upgrade node --config=upgrade.yaml >'$STATE/log/cp2/rollback.log' 2>&1 &"
  eventually "etcd to stop at the fence" grep -rq 'both member and proxy directories exist' "$STATE/log/cp2/pods"
  on cp2 sh -c 'pkill -x kubeadm || true'
  balance enable cp1 cp2
}

# The manual's ways out of that.
step_recover() {
  manual switch cp2
  expect_store metastore cp1 cp2
  wait_for_writes

  replace_member_by_backup cp2
  manual switch cp3
  manual remove cp2
  expect_voters 2
  join_node cp2
  verify metastore
}

step_delete() { delete_machines; }

# Does what kubeadm does with its backup if the store no longer responds after the rollback. That depends on the kubelet's timing.
replace_member_by_backup() {
  manual undo "$1"
  eventually "the member to stop" on "$1" sh -c '! pgrep -x etcd'
  # shellcheck disable=SC2016 # the machine's shell expands it
  on "$1" sh -ec 'rm -r /var/lib/etcd/member
    cp -r "$(find /etc/kubernetes/tmp/kubeadm-backup-etcd-* -name member -prune | sort | tail -n 1)" /var/lib/etcd/'
}

has_passed() { [ "$EPOCHSECONDS" -ge "$1" ]; }
member_id() { etcdctl "$1" endpoint status | cut -d, -f2; }

copy_saved_state() {
  local name
  for name in cp2 cp3; do cp "$(home_of cp1)"/{final.db,members} "$(home_of "$name")"; done
}

# manual "BLOCK..." NAME...: runs these code blocks on one machine after another.
manual() {
  local block script="time=${restored_time:-}"$'\n' name
  for block in variables $1; do script+="$(page_block "$PAGE" "$block")"$'\n'; done
  for name in "${@:2}"; do
    say "$name: $1"
    on "$name" timeout 600 bash -euc "$script" || die "the manual's commands ($1) have failed on $name; logs are in $STATE/log"
  done
}

expect_store() {
  local name
  for name in "${@:2}"; do eventually "$name to serve with $1" is_serving "$name" "$1"; done
}

has_voters() { [ "$(etcdctl cp1 member list | cut -d, -f2,6 | uniq -c | xargs)" = "$1 started, false" ]; }
expect_voters() { eventually "$1 voters" has_voters "$1"; }

# verify STORE: checks that all nodes serve with this store, that kubeadm would keep it, and that the workload has lost nothing.
verify() {
  local image="${1^^}_IMAGE"
  expect_store "$1" "${CONTROL_PLANES[@]}"
  expect_voters 3
  verify_pods
  verify_writes
  kubectl get configmap kubeadm-config --namespace=kube-system --output=jsonpath='{.data.ClusterConfiguration}' >"$(home_of cp1)/stored.yaml"
  on cp1 kubeadm config images list --config=stored.yaml | grep -xF "${!image}" || die "kubeadm is not configured for ${!image}"
  echo "soak: $step, kubeadm $(installed_version), $((EPOCHSECONDS - started)) s: $(describe_writes "$started")"
}

main "$@"; exit
