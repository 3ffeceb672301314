#!/usr/bin/env bash
# Runs the commands of the operator's pages in the network of the lab's node, and compares their
# outputs, for the case serial::pages. tests/pages/README.md has the rules.
#   tests/kubernetes/lab/pages.sh [--show] [PAGE...]    --show also prints the real outputs
# Each page starts from an empty namespace, and from one of the set-ups in page-steps.sh. No release
# of the operator's chart may own the CRDs.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
pages=(
  operator operator-production clients operator-certificates backups operator-restore
  operator-recover-quorum maintenance pods operator-migration runbooks
)
# With the lab's first node, they make three zones for the production cluster.
workers=(worker-b worker-c)

main() {
  local page options=()
  if [ "${1:-}" = --show ]; then
    options=(--show)
    shift
  fi
  [ $# -eq 0 ] || pages=("$@")
  is_up || die "the lab is not up"
  runner="$("$root/scripts/test-pages.sh" --runner)"

  scratch="$(mktemp -d)"
  export KUBECONFIG="$scratch/kubeconfig"
  cp "$E2E_KUBECONFIG" "$KUBECONFIG"
  trap cleanup EXIT

  for page in "${pages[@]}"; do
    remove_objects
    # The pages change the context.
    cp "$E2E_KUBECONFIG" "$KUBECONFIG"
    kubectl create namespace metastore >/dev/null
    kubectl apply --namespace metastore --filename "$here/../cpu-requests.yaml" >/dev/null
    if [ "$page" = operator-production ]; then add_zones; fi
    run_page "${options[@]}" "$page"
  done
}

cleanup() {
  [ $? -eq 0 ] || kubectl get metastore,pods --namespace metastore --output=wide >&2 || true
  remove_objects
  rm -rf "$scratch"
}

# The kernel kills all processes of the page when its PID namespace ends.
run_page() {
  cd "$root"
  env -i HOME="$scratch" LC_ALL="$LC_ALL" PATH="$PATH" KUBECONFIG="$KUBECONFIG" TZ=UTC \
    charts="$root/charts" \
    nsenter --target "$(cat "$LAB/init.pid")" --net \
    unshare --pid --fork --kill-child --mount-proc \
    "$runner" kubernetes --functions "$here/page-steps.sh" "$@"
}

add_zones() {
  local worker images
  # worker.sh copies only the image of the members.
  mapfile -t images < <(ctr_images ls --quiet | grep -E '/(metastore-operator|versitygw):')
  for worker in "${workers[@]}"; do
    "$here/worker.sh" add "$worker" pages "zone-${worker#worker-}"
    ctr_images export - "${images[@]}" |
      "$here/worker.sh" run "$worker" ctr --namespace k8s.io images import - >/dev/null
    kubectl taint node "$worker" pool- >/dev/null
  done
  kubectl label node lab topology.kubernetes.io/zone=zone-a >/dev/null
}

ctr_images() { in_node ctr --namespace k8s.io images "$@"; }

remove_objects() {
  local worker
  {
    # These fail if there is no such cluster, or no CRD yet.
    kubectl patch metastorecluster orders --namespace metastore --type merge \
      --patch '{"spec":{"deletionProtection":false}}' 2>/dev/null || true
    kubectl delete metastore --all --namespace metastore 2>/dev/null || true
    helm uninstall metastore-operator --namespace metastore --ignore-not-found --wait
    kubectl delete namespace metastore billing --ignore-not-found
    kubectl label node lab topology.kubernetes.io/zone-
  } >/dev/null

  for worker in "${workers[@]}"; do
    if [ -d "$LAB/workers/$worker" ]; then "$here/worker.sh" delete "$worker"; fi
  done
}

main "$@"
