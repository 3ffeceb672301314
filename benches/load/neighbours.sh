#!/usr/bin/env bash
# Measures what the load of one client does to another one, and writes docs/performance/neighbours.md. Needs root.
# --usage adds the row with 10 M keys. With other arguments of the load generator (--only, --runs, --target, --scale), it only prints the table.
# The variables of ../member.sh select the member. LOAD_BIN selects a load generator that is already built.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/benches/member.sh"
etcd="$("$root/tests/reference/build.sh")/etcd"
select_member
[ -n "${LOAD_BIN:-}" ] || "$root/scripts/cargo.sh" build --locked --release --package metastore-load
work="$(mktemp -d "${TMPDIR:-/tmp}/metastore-load.XXXXXX")"
trap 'rm -rf "$work"' EXIT
"${LOAD_BIN:-$CARGO_TARGET_DIR/release/metastore-load}" --neighbours --etcd "$etcd" \
  --metastore "$METASTORE_BIN" --data "$work" "$@" | tee "$work/table.md"
case "$*" in '' | --usage) ;; *) exit 0 ;; esac

memory="$(awk '/^MemTotal/ { printf "%.0f", $2 / 2 ^ 20 }' /proc/meminfo)"
version="$("$etcd" --version | sed -n 's/^etcd Version: //p')"
cat >"$root/docs/performance/neighbours.md" <<PAGE
$(cat "$here/neighbours.md")

## Results

$(cat "$work/table.md")

| machine | MetaStore | etcd | date |
|---|---|---|---|
| $(nproc) cores, $memory GiB | commit $commit | $version | $(date -u +%F) |

Both stores run with these flags, apart from names, addresses and directories: \`--quota-backend-bytes=8589934592 --log-level=warn\`.
PAGE
say "wrote docs/performance/neighbours.md"
