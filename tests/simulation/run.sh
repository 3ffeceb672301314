#!/usr/bin/env bash
# Runs the simulation that the unit tests are compiled with, which has debug assertions. The arguments are its options.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
. "$root/scripts/packages.sh"

# cargo builds the program for each of its integration tests.
"$root/scripts/cargo.sh" test "${simulation_packages[@]}" --quiet --no-run --test replay
"$CARGO_TARGET_DIR/debug/metastore-simulation" "$@"
