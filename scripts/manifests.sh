#!/usr/bin/env bash
# Renders the operator's chart with its default values, for installations without Helm:
#   scripts/manifests.sh [DIRECTORY]   writes metastore-operator.yaml to this directory, by default manifests/
# Uses the test lab's Helm, so that the output is the same on every machine.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
output="${1:-$root/manifests}"
install_helm
rendered="$("$helm" template metastore-operator "$root/charts/metastore-operator" --namespace default --skip-tests)"
# Only some versions of Helm end each object with an empty line.
rendered="$(awk '$0 == "---" && previous != "" { print "" } { print; previous = $0 }' <<<"$rendered")"
mkdir -p "$output"
cat >"$output/metastore-operator.yaml" <<EOF
# Generated from charts/metastore-operator by \`make manifests\`. It can be applied in any namespace.
$rendered
EOF
