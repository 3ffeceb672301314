#!/usr/bin/env bash
# Runs simulations with a profile-guided (PGO) build. That compiles twice, which only pays off for thousands of seeds.
#   tests/simulation/soak.sh [OPTION...]   runs the binary with these options instead of the seeds from 0 on
#   METASTORE_SOAK_SEEDS                   number of seeds (100000)
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"

# With a target, the flags do not apply to build scripts and macros.
target="$(rustc --print host-tuple)"
built="$CARGO_TARGET_DIR/$target/simulation/metastore-simulation"
directory="$METASTORE_CACHE/simulation/profile"
profdata="$("$root/scripts/install-llvm-tools.sh")/llvm-profdata"

# build FLAG: cargo keeps the results for each flag.
build() {
  CARGO_ENCODED_RUSTFLAGS="$1" "$root/scripts/cargo.sh" build --quiet --locked --profile simulation --target "$target" \
    --package metastore-simulation
}

say "compiling the simulation for a profile"
build "-Cprofile-generate=$directory/counts"
# A new profile recompiles all crates, so it is only recorded for a changed binary.
if [ "$built" -nt "$directory/all.profdata" ]; then
  rm -rf "$directory/counts"
  "$built" --faults --seeds 1000000..1000030 >/dev/null
  "$profdata" merge --output="$directory/all.profdata" "$directory/counts"
fi
say "compiling the simulation with the profile"
build "-Cprofile-use=$directory/all.profdata"
[ $# -gt 0 ] || set -- --faults --seeds "0..${METASTORE_SOAK_SEEDS:-100000}"
# Each seed re-executes the binary, so a later build must not replace it.
binary="$directory/metastore-simulation-$(sha256sum "$built" | cut -c1-12)"
[ -x "$binary" ] || install "$built" "$binary"
# With `exec`, the CPU time of the builds would be attributed to the simulations.
"$binary" "$@"
