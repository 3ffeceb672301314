#!/usr/bin/env bash
# Builds all binaries of `make test`, so that no compiler competes with a test for the CPU.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"

# Steps that need root come before the long compilation.
scripts/install-build-tools.sh
scripts/install-protoc.sh
command -v strace >/dev/null || install_packages "the cluster tests" strace
PATH="$PATH:/usr/sbin:/sbin" command -v ip >/dev/null || install_packages "a network namespace" iproute2
unshare --user --map-root-user --mount true ||
  die "the full-disk and DNS tests need user namespaces; on Ubuntu: sysctl kernel.apparmor_restrict_unprivileged_userns=0"

tests/reference/build.sh >/dev/null
scripts/cargo.sh test "${server_packages[@]}" --no-run
# One command compiles both suites side by side.
scripts/cargo.sh test "${server_packages[@]}" --no-run --test cluster --test conformance
tests/cluster/run.sh --unprivileged --build
tests/conformance/run.sh --build
scripts/cargo.sh test "${simulation_packages[@]}" --no-run
scripts/cargo.sh test "${operator_packages[@]}" --no-run
