#!/usr/bin/env bash
# Compiles binaries of the Kubernetes that v<MINOR>/go.mod pins, and prints their directory. All five take about 15 CPU minutes.
#   tests/kubeadm/build.sh MINOR BINARY...
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
[ $# -ge 2 ] || die "usage: build.sh MINOR BINARY..."
modules="$root/tests/kubeadm/v$1" cache="$METASTORE_CACHE/kubeadm/releases/$1"
[ -f "$modules/go.mod" ] || die "there is no $modules/go.mod"

mkdir -p "$cache"
for binary in "${@:2}"; do
  build_go "$modules" "$binary" "k8s.io/kubernetes/cmd/$binary" "$(kubernetes_flags "v$(module_version "$modules" k8s.io/kubernetes)")"
done
echo "$cache"
