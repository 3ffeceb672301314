#!/usr/bin/env bash
# Measures consistent lists of kube-apiserver on etcd and on MetaStore, and writes docs/performance/reads.md.
# The variables of ../member.sh select the member.
#   METASTORE_KUBERNETES   the version of kube-apiserver: 1.34, 1.38, or by default 1.37
#   BASELINE_BIN           another build of MetaStore to compare with; the table is then only printed
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/benches/member.sh"
. "$root/scripts/packages.sh"
etcd="$("$root/tests/reference/build.sh")/etcd"
export METASTORE_KUBERNETES="${METASTORE_KUBERNETES:-1.37}"
kubernetes="$("$root/tests/apiserver/build.sh" "$METASTORE_KUBERNETES")"
select_member
table="$("$root/scripts/cargo.sh" test "${server_packages[@]}" --test reads)"
echo "$table"
[ -z "${BASELINE_BIN:-}" ] || exit 0

memory="$(awk '/^MemTotal/ { printf "%.0f", $2 / 2 ^ 20 }' /proc/meminfo)"
version="$("$etcd" --version | sed -n 's/^etcd Version: //p')"
cat >"$root/docs/performance/reads.md" <<PAGE
$(cat "$here/introduction.md")

## Results

$table

| machine | MetaStore | etcd | kube-apiserver | date |
|---|---|---|---|---|
| $(nproc) cores, $memory GiB | commit $commit | $version | $("$kubernetes/kube-apiserver" --version | cut -d' ' -f2) | $(date -u +%F) |
PAGE
say "wrote docs/performance/reads.md"
