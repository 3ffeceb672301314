#!/usr/bin/env bash
# Measures MetaStore and etcd with one member and with three. Prints all figures, writes those that pages use to results/, and a summary
# to docs/performance.md.
# MEMBERS selects the sizes; arguments are passed to the load generator (--runs, --scale, --only). Other workloads keep their results.
# The variables of ../member.sh select the member. LOAD_BIN selects a load generator that is already built.
# EARLIER_BIN selects a release build of an earlier version that is measured in the same runs, and EARLIER_COMMIT names its commit.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/benches/member.sh"
"$root/tests/reference/build.sh" benchmark
"$root/tests/apiserver/build.sh" 1.34 >/dev/null
select_member
[ -n "${LOAD_BIN:-}" ] || "$root/scripts/cargo.sh" build --locked --release --package metastore-load
[ -z "${EARLIER_BIN:-}" ] || set -- --earlier "$EARLIER_BIN" --earlier-commit "${EARLIER_COMMIT:-unknown}" "$@"
# mkfs.ext4 is there.
PATH="$PATH:/usr/sbin:/sbin"
work="$(mktemp -d "${TMPDIR:-/tmp}/metastore-load.XXXXXX")"
trap 'rm -rf "$work"' EXIT
for members in ${MEMBERS:-1 3}; do
  "${LOAD_BIN:-$CARGO_TARGET_DIR/release/metastore-load}" \
    --etcd "$METASTORE_CACHE/reference/etcd" --benchmark "$METASTORE_CACHE/reference/benchmark" \
    --metastore "$METASTORE_BIN" \
    --commit "$commit" --date "$(date -u +%F)" --members "$members" --data "$work" --output "$here/results" "$@"
done
"$here/page.sh"
