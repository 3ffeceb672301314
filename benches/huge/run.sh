#!/usr/bin/env bash
# Measures a huge store whose members have 8 GiB of memory (tests/cluster/tests/suite/huge.rs), and writes results.md, which
# is a part of docs/performance.md.
#   KEYS          number of keys, by default 10000000
#   VALUE_BYTES   size of each value, by default 5000
#   TMPDIR        directory for the data, which needs 170 GB by default
# The variables of ../member.sh select the member.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/benches/member.sh"
export KEYS="${KEYS:-10000000}" VALUE_BYTES="${VALUE_BYTES:-5000}"
for number in "$KEYS" "$VALUE_BYTES"; do
  [[ "$number" =~ ^[1-9][0-9]*$ ]] || die "KEYS and VALUE_BYTES must be positive integers, not $number"
done

# The restore needs twice the size of the snapshot, which is at most that of pages of 4 KiB with only whole entries. The raft log needs
# up to 3 GB.
entry="$((VALUE_BYTES + 110))"
pages="$(((entry + 4095) / 4096))"
needed="$((2 * KEYS * pages * 4096 / (pages * 4096 / entry) / 10 ** 9 + 3))"
free="$(df --output=avail --block-size=1GB "${TMPDIR:-/tmp}" | tail -n 1)"
[ "$free" -ge "$needed" ] || die "${TMPDIR:-/tmp} has $((free)) GB free, and needs $needed; set TMPDIR, KEYS or VALUE_BYTES"

select_member
output="$(mktemp)"
trap 'rm -f "$output"' EXIT
"$root/tests/cluster/run.sh" --ignored --nocapture huge:: 2>&1 | tee "$output"
with_commas() { sed -E ':again; s/([0-9])([0-9]{3})($|,)/\1,\2\3/; t again' <<<"$1"; }
{
  echo "\`KEYS=$KEYS VALUE_BYTES=$VALUE_BYTES make bench-huge\` writes $(with_commas "$KEYS") keys with $(with_commas "$VALUE_BYTES") random bytes each to one member,"
  echo "in transactions of at most 1 MiB."
  echo "Each member and the restore have a memory limit of 8 GiB, and the default caches. One run of commit $commit on $(date -u +%F):"
  echo
  grep '^|' "$output"
} >"$here/results.md"
"$root/benches/load/page.sh"
