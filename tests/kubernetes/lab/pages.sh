#!/usr/bin/env bash
# Runs the commands and manifests of the operator's pages (scripts/pages.sh) in the network of the lab's node, for the case
# serial::pages. After each page, all custom resources must become ready. No release of the operator's chart may own the CRDs.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
. "$root/scripts/pages.sh"
MAX_SECONDS=1800
# The namespaces that the pages create.
namespaces=(metastore billing)
is_up || die "the lab is not up"

scratch="$(mktemp -d)"
# The pages change the context.
cp "$E2E_KUBECONFIG" "$scratch/kubeconfig"
export KUBECONFIG="$scratch/kubeconfig"
remove_objects() {
  helm uninstall metastore-operator --namespace metastore --ignore-not-found --wait
  kubectl delete namespace "${namespaces[@]}" --ignore-not-found
}
cleanup() {
  [ $? -eq 0 ] || kubectl get "$kinds,pods" --namespace metastore --output=wide >&2 || true
  remove_objects
  rm -rf "$scratch"
}
kinds="$(basename --suffix=.yaml "$root"/crds/*.yaml | paste --serial --delimiters=,)"
trap cleanup EXIT

extract_commands "${operator_pages[@]}"
remove_objects
run_commands "$MAX_SECONDS" env -i HOME="$scratch" LC_ALL="$LC_ALL" PATH="$PATH" KUBECONFIG="$KUBECONFIG" \
  charts="$root/charts" kinds="$kinds" pages="${operator_pages[*]}" \
  nsenter --target "$(cat "$LAB/init.pid")" --net unshare --pid --fork --kill-child --mount-proc <<'END'
# The charts of this checkout take the place of the published ones, in every version.
helm() { command helm "${@/#oci:\/\/ghcr.io\/metastore-io\/charts/$charts}"; }
for page in $pages; do
  . "../docs/en/$page.md"
  kubectl wait "$kinds" --all --for=condition=Ready --timeout=10m
done
END
