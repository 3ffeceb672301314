#!/usr/bin/env bash
# Builds the binary whose instructions are counted, and prints its path and its compiler. It is a release build, because openraft's
# assertions account for 70 % of what a follower executes in a debug build.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"

# Instruction counts depend on the compiler, so use the one that builds the images.
select_rust "counting instructions"
"$root/scripts/cargo.sh" build --locked --release --package metastore >&2
echo "$CARGO_TARGET_DIR/release/metastore"
rustc --version | cut -d' ' -f1-2
