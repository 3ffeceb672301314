#!/usr/bin/env bash
# Runs three members under a Kubernetes control plane with faults, and fails if their memory, files, descriptors or latency grow.
#   METASTORE_ENDURANCE_MINUTES   the duration, by default 120; in a much shorter run the caches are still filling
#   METASTORE_BIN                 the binary of the members; built from this checkout if unset
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
"$here/build.sh" 1.34 >/dev/null
programs="$("$root/tests/kubernetes/lab/build.sh" kwok)"
METASTORE_BIN="$("$root/scripts/optimised-member.sh")"
export METASTORE_BIN METASTORE_LAB_PROGRAMS="$programs"
exec "$root/scripts/cargo.sh" test "${server_packages[@]}" --test endurance -- --nocapture
