#!/usr/bin/env bash
# Tests real kube-apiservers on MetaStore. METASTORE_KUBERNETES (1.34,1.37; also 1.38) selects their versions,
# METASTORE_APISERVER_STORES (rocksdb) the store: rocksdb, memory, or etcd to verify the cases.
# METASTORE_BIN is the binary of the member; built if unset. Arguments are passed to the test binary.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
"$root/tests/reference/build.sh" >/dev/null
versions="${METASTORE_KUBERNETES:-1.34,1.37}"
for version in ${versions//,/ }; do "$here/build.sh" "$version" >/dev/null; done
METASTORE_BIN="$("$root/scripts/optimised-member.sh")"
export METASTORE_BIN
say "Kubernetes $versions on ${METASTORE_APISERVER_STORES:-rocksdb}"
results="$(mktemp)"
trap 'rm -f "$results"' EXIT
"$root/scripts/cargo.sh" test "${server_packages[@]}" --test apiserver -- --test-threads="${TEST_THREADS:-2}" "$@" |
  tee "$results"
echo "soak: Kubernetes $versions on ${METASTORE_APISERVER_STORES:-rocksdb}: $(grep -c '^test .* ok$' "$results") cases passed"
