#!/usr/bin/env bash
# Runs etcd's client suite (Go package go.etcd.io/etcd/tests/v3/common, build tag e2e) with MetaStore as the binary `etcd`. Each
# top-level test has its own process and network namespace, because the suite uses fixed ports and skips all other tests after a
# failure. Arguments select tests.
#   TARGET=etcd         tests the real etcd
#   METASTORE_BIN       an existing binary to test
#   PARALLEL            number of concurrent tests (2)
#   KEEP=<directory>    stores the output of every test
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$here/../../scripts/go.sh"

# The first test reads debug output of Go's HTTP/2 server; the others always skip themselves, even with etcd.
EXCLUDED="TestAuthority|Test(Downgrade|MoveLeader|Snapshot)With.*Auth"
TIMEOUT_SECONDS=900

[ "$(id -u)" -eq 0 ] || die "this suite creates network namespaces: run it as root"
command -v ip >/dev/null || install_packages "a network namespace" iproute2
reference="$("$root/tests/reference/build.sh")"
need_go "building etcd's client suite"
work="$(mktemp -d "${TMPDIR:-/tmp}/metastore-etcd-suite.XXXXXX")"
trap 'rm -rf "$work"' EXIT

# The tests read ../fixtures and write to their own directory, so they run in a copy of the module.
(cd "$here" && "$go" mod download go.etcd.io/etcd/tests/v3)
module="$(cd "$here" && "$go" list -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)"
mkdir "$work/bin"
cp -r "$module/common" "$module/fixtures" "$work/"
chmod -R u+w "$work"
say "building etcd's client suite"
(cd "$here" && "$go" test -c -tags e2e -o "$work/common/common.test" go.etcd.io/etcd/tests/v3/common)
ln -s "$reference/etcdctl" "$reference/etcdutl" "$work/bin/"
case "${TARGET:-metastore}" in
  etcd) ln -s "$reference/etcd" "$work/bin/etcd" ;;
  metastore)
    METASTORE_BIN="$("$root/scripts/optimised-member.sh")"
    ln -s "$METASTORE_BIN" "$work/bin/etcd"
    ;;
  *) die "TARGET must be etcd or metastore" ;;
esac

# run_one TEST: succeeds only if the test was executed and passed; keeps the output of a failed test.
run_one() {
  local name="$1" log="$work/$1.log"
  (cd "$work/common" && exec unshare --net sh -c '
    ip link set lo up && exec timeout "$1" ./common.test -test.v -test.timeout "$1s" -test.run "^$2\$" -bin-dir "$3"
  ' sh "$TIMEOUT_SECONDS" "$name" "$work/bin") >"$log" 2>&1 && grep -q -- "^--- PASS: $name " "$log" && result=passed || result=FAILED
  ! grep -q -- "--- SKIP" "$log" || result="$result, partly skipped"
  echo "$result $name" >>"$work/results"
  say "$result: $name"
}
export -f run_one say
export work TIMEOUT_SECONDS

if [ $# -gt 0 ]; then tests="$(printf '%s\n' "$@")"; else
  tests="$(cd "$work/common" && ./common.test -test.list '^Test' -bin-dir "$work/bin" | grep '^Test' | grep -vxE "$EXCLUDED")"
fi
: >"$work/results"
xargs -P "${PARALLEL:-2}" -I{} bash -c 'run_one {}' <<<"$tests"
if [ -n "${KEEP:-}" ]; then mkdir -p "$KEEP" && cp "$work"/*.log "$KEEP/"; fi

total="$(wc -l <<<"$tests")"
passed="$(grep -c '^passed' "$work/results" || true)"
echo "soak: $passed of $total tests of etcd's client suite passed"
if [ "$passed" -ne "$total" ]; then
  while read -r name; do
    echo "---- $name"
    grep -vE '^\{|^ *logger.go|^=== ' "$work/$name.log" | tail -n 40
  done < <(sed -n 's/^FAILED[^T]*//p' "$work/results")
  echo "soak: failed: $(sed -n 's/^FAILED[^T]*//p' "$work/results" | sort | paste -sd ' ')"
  exit 1
fi
