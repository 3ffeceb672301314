#!/usr/bin/env bash
# Runs the simulation binary of the unit tests, which has debug assertions. Arguments are passed to it.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
. "$root/scripts/packages.sh"

# cargo builds the binary for each of its integration tests.
"$root/scripts/cargo.sh" test "${simulation_packages[@]}" --quiet --no-run --test replay
"$CARGO_TARGET_DIR/debug/metastore-simulation" "$@"
