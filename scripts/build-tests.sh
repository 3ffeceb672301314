#!/usr/bin/env bash
# Builds all binaries of `make test`, so that no compiler competes with a test for the CPU.
#   scripts/build-tests.sh --ci    also the tools and the operator for `make e2e`; needs root
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"

# Steps that need root come before the long compilation.
scripts/install-build-tools.sh
scripts/install-protoc.sh
command -v strace >/dev/null || install_packages "the cluster tests" strace
PATH="$PATH:/usr/sbin:/sbin" command -v ip >/dev/null || install_packages "a network namespace" iproute2

build_tools() {
  nice -n 19 tests/reference/build.sh
  [ "${1:-}" = --ci ] || return 0
  nice -n 19 tests/kubernetes/lab/up.sh --build
  nice -n 19 release/install-tools.sh
}

build_crates() {
  # The pattern includes the suites with `test = false`.
  scripts/cargo.sh test "${server_packages[@]}" --no-run --lib --bins --test '*'
  scripts/cargo.sh test "${server_packages[@]}" --no-run
  scripts/cargo.sh test "${simulation_packages[@]}" --no-run
  scripts/cargo.sh test "${operator_packages[@]}" --no-run
  [ "${1:-}" != --ci ] || scripts/cargo.sh build "${operator_packages[@]}" --bins --test e2e
}

# The pipe runs both at the same time: the tools wait for downloads, and cargo leaves cores idle at the end of each build.
build_tools "$@" | { build_crates "$@"; cat >/dev/null; }
tests/cluster/run.sh --unprivileged --build
tests/conformance/run.sh --build
