#!/usr/bin/env bash
# Builds all programs of `make test`, so that no compiler competes with a test for the processor.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"

tests/reference/build.sh >/dev/null
scripts/cargo.sh test "${server_packages[@]}" --no-run
# One command compiles both suites side by side.
scripts/cargo.sh test "${server_packages[@]}" --no-run --test cluster --test conformance
tests/cluster/run.sh --unprivileged --build
tests/conformance/run.sh --build
scripts/cargo.sh test "${simulation_packages[@]}" --no-run
scripts/cargo.sh test "${operator_packages[@]}" --no-run
