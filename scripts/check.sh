#!/usr/bin/env bash
# Checks the formatting, and runs clippy, which must report no warning:
#   scripts/check.sh [--operator]    both workspaces, or only the operator's
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"

for component in fmt clippy; do
  cargo "$component" --version >/dev/null 2>&1 && continue
  say "cargo $component is not installed; installing it with rustup"
  rustup component add rustfmt clippy >&2 || die "please add it: rustup component add rustfmt clippy"
done
cd "$root"
clippy() { scripts/cargo.sh clippy "$@" -- -D warnings; }

# `--all-targets` does not include targets with `test = false`, so these are named.
if [ "${1:-}" != --operator ]; then
  cargo fmt --all --check
  cargo fmt --manifest-path fuzz/Cargo.toml --check
  clippy "${server_packages[@]}" --all-targets
  clippy "${server_packages[@]}" --test conformance --test cluster --test apiserver --test cost
  clippy "${simulation_packages[@]}" --package metastore-blocking --all-targets
fi
cargo fmt --manifest-path operator/Cargo.toml --all --check
clippy "${operator_packages[@]}" --all-targets
# Without failpoints, like a release build.
clippy --locked --manifest-path operator/Cargo.toml --workspace --bins --test e2e
echo "the formatting is correct, and clippy reports no warnings"
