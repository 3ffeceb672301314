#!/usr/bin/env bash
# Starts a registry in the lab's node if none is running, and prints its address:
#   tests/kubernetes/lab/registry.sh
# The registry listens on the loopback interface of the node, because containerd pulls without TLS only from there. `node.sh` runs its
# clients there.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
registry=127.0.0.1:5000
is_up || die "the lab is not up"
cache="$METASTORE_CACHE/release"
mkdir -p "$cache"
install_crane

if ! in_node "$cache/crane" catalog "$registry" >/dev/null 2>&1; then
  mkdir -p "$LAB/var/lib/registry"
  start registry "$cache/crane" registry serve --address "$registry" --disk /var/lib/registry
  wait_for "the registry" in_node "$cache/crane" catalog "$registry"
fi
# Otherwise the node would not pull new images if it has earlier ones with the same names.
in_node ctr --namespace k8s.io images ls --quiet "name~=^$registry/" |
  while read -r image; do in_node ctr --namespace k8s.io images rm "$image" </dev/null >/dev/null; done
echo "$registry"
