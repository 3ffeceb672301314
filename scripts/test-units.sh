#!/usr/bin/env bash
# Runs the tests that `cargo test` finds:
#   scripts/test-units.sh ["" ARGUMENT...]      those of both workspaces that need no user namespace; the arguments are for `cargo test`
#   scripts/test-units.sh --namespaces          those that need one, which some systems allow only to root
#   scripts/test-units.sh CRATE [ARGUMENT...]   those of one crate, such as mvcc or plan
#   scripts/test-units.sh --operator            those of the operator's workspace
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"
# Many tests wait for members, so one thread for each core would leave a small machine idle.
if [ "$(nproc)" -lt 4 ]; then export RUST_TEST_THREADS="${RUST_TEST_THREADS:-4}"; fi

NAMESPACE_TESTS=(
  disk_errors::full_disk_is_reported_without_data_loss
  full_disk::disk_filled_by_other_files_is_detected
  full_disk::full_log_waits_until_it_is_purged
  a_member_that_runs_as_process_1_
)

main() {
  case "${1:-}" in
    "") test_all "${@:2}" ;;
    --namespaces) test_namespaces ;;
    --operator) test_operator "${@:2}" ;;
    *) test_crate "$@" ;;
  esac
}

# Many tests wait, so the three sets run at the same time. The pipes keep their outputs apart.
test_all() {
  tests/reference/build.sh >/dev/null
  # No compiler may compete with a test.
  scripts/cargo.sh test "${server_packages[@]}" --no-run
  scripts/cargo.sh test "${simulation_packages[@]}" --no-run
  scripts/cargo.sh test "${operator_packages[@]}" --no-run
  local skipped=("${NAMESPACE_TESTS[@]/#/--skip=}")
  [[ " $* " == *" -- "* ]] || skipped=(-- "${skipped[@]}")
  say "the tests that need user namespaces are a part of \`make cluster-privileged\`"
  # Load cannot disturb virtual time.
  nice -n 5 scripts/cargo.sh test "${simulation_packages[@]}" "$@" 2>&1 |
    run_beside test_operator "$@" 2>&1 |
    run_beside scripts/cargo.sh test "${server_packages[@]}" "$@" "${skipped[@]}"
}

test_namespaces() {
  local report name
  report="$(scripts/cargo.sh test "${server_packages[@]}" --tests -- "${NAMESPACE_TESTS[@]}" 2>&1)" || die "$report"
  for name in "${NAMESPACE_TESTS[@]}"; do
    grep "^test .*$name.* ok$" <<<"$report" || die "no test matches $name"
  done
}

# run_beside COMMAND...: runs the command while it collects its input, which it prints afterwards.
run_beside() {
  printf '%s\n' "$(cat)" | { status=0; "$@" </dev/null || status=$?; cat; exit "$status"; }
}

test_operator() {
  diff --recursive --no-dereference crds charts/metastore-operator/files || die "the chart has other CRDs: run \`make crds\`"
  scripts/cargo.sh test "${operator_packages[@]}" "$@"
}

test_crate() {
  local workspace crates package all=()
  for workspace in . operator; do
    crates="$(cargo tree --locked --manifest-path "$workspace/Cargo.toml" --workspace --depth 0 --prefix none | cut -d' ' -f1 | grep .)"
    all+=("${crates//$'\n'/ }")
    package="$(grep -m 1 -xF -e "$1" -e "metastore-${1//_/-}" <<<"$crates")" || continue
    # These tests start a real etcd.
    case "$package" in metastore | metastore-harness) tests/reference/build.sh >/dev/null ;; esac
    require_tests scripts/cargo.sh test --locked --manifest-path "$workspace/Cargo.toml" --package "$package" \
      --package metastore-test-features "${@:2}"
    return
  done
  die "unknown crate $1; available: ${all[*]}"
}

# require_tests COMMAND...: runs tests, and fails if their filter matches none. cargo accepts such a filter.
require_tests() {
  output="$(mktemp)"
  trap 'rm -f "$output"' EXIT
  "$@" | tee "$output"
  if grep -q '^test result' "$output" && ! grep -q '^test result: .* [1-9][0-9]* passed' "$output"; then die "no test has run"; fi
}

main "$@"
