#!/usr/bin/env bash
# Compares MetaStore with a real etcd; arguments are passed to the test binary. Needs no privileges.
#   --build                              only builds and installs what the cases need
#   METASTORE_TARGETS (rocksdb,memory)   the storage engines
#   METASTORE_SIZES (1,3)                the numbers of members, for the cases that support both
#   METASTORE_SEED                       the first seed of generated input
#   METASTORE_DIFFERENTIAL_SECONDS       the time for which further seeds are tried
#   METASTORE_TIME_LIMITS=1              also checks wall-clock limits, which need an idle machine
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
# The DNS discovery cases serve port 53 in their own namespaces.
PATH="$PATH:/usr/sbin:/sbin" command -v ip >/dev/null || install_packages "a network namespace" iproute2
"$root/tests/reference/build.sh"
# Also builds the binary, with the same dependencies as the tests below; `cargo build` alone would select other features.
"$root/scripts/cargo.sh" build "${server_packages[@]}" --test start_and_stop --example lock --example elect --example transfer
[ "${1:-}" != --build ] || exec "$root/scripts/cargo.sh" test "${server_packages[@]}" --test conformance --no-run
suite=("$root/scripts/cargo.sh" test "${server_packages[@]}" --test conformance --)
if [ $# -gt 0 ]; then
  cases="$("${suite[@]}" --list "$@")"
  grep -q ': test$' <<<"$cases" || die "no case matches: $*"
fi
say "targets: ${METASTORE_TARGETS:-all}, sizes: ${METASTORE_SIZES:-all}"
# A case mostly waits, for elections and for leases.
exec "${suite[@]}" --test-threads="${TEST_THREADS:-12}" "$@"
