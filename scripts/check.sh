#!/usr/bin/env bash
# Checks the formatting, and runs clippy, which must report no warning:
#   scripts/check.sh [--operator]    both workspaces, or only the operator's
#   scripts/check.sh --format        only the formatting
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

cargo fmt --manifest-path operator/Cargo.toml --all --check
if [ "${1:-}" != --operator ]; then
  cargo fmt --all --check
  cargo fmt --manifest-path fuzz/Cargo.toml --check
fi
echo "the formatting is correct"
[ "${1:-}" != --format ] || exit 0

# `--all-targets` does not include targets with `test = false`.
if [ "${1:-}" != --operator ]; then
  clippy "${server_packages[@]}" --all-targets
  clippy "${server_packages[@]}" --test '*'
  clippy "${simulation_packages[@]}" --package metastore-blocking --all-targets
fi
clippy "${operator_packages[@]}" --all-targets
clippy "${operator_packages[@]}" --test '*'
echo "clippy reports no warnings"
