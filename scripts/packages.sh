# Sourced by the scripts that compile tests. cargo compiles a dependency again for each set of features, and derives the features from
# the selected packages. These selections share their dependencies.
# shellcheck shell=bash disable=SC2034

# The simulation is built separately, because it replaces the threads and the system calls of the member's crates.
server_packages=(--locked --workspace --exclude metastore-simulation)
simulation_packages=(--locked --package metastore-simulation --package metastore-test-features)
operator_packages=(--locked --manifest-path operator/Cargo.toml --workspace --features metastore-operator/failpoints)
