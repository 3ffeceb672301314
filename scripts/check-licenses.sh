#!/usr/bin/env bash
# Checks the dependencies of both workspaces with cargo-deny, by the rules in deny.toml:
#   scripts/check-licenses.sh [CHECK...]    by default licenses, bans and sources
set -euo pipefail
. "$(dirname "$0")/environment.sh"
[ $# -gt 0 ] || set -- licenses bans sources

# Pinned, because the arguments differ between versions.
VERSION=0.19.0
prefix="$METASTORE_CACHE/cargo-deny-$VERSION"
deny="$prefix/bin/cargo-deny"
if [ ! -x "$deny" ]; then
  if command -v micromamba >/dev/null; then
    say "cargo-deny is not installed; installing it from conda-forge, only for this check"
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "cargo-deny=$VERSION" >&2 ||
      die "micromamba could not install cargo-deny"
  else
    say "cargo-deny is not installed; compiling it, only for this check: this takes several minutes"
    cargo install --quiet --locked --root "$prefix" "cargo-deny@$VERSION" >&2 || die "cargo could not install cargo-deny"
  fi
fi
for workspace in . operator; do
  "$deny" --locked --workspace --manifest-path "$root/$workspace/Cargo.toml" check --config "$root/deny.toml" --hide-inclusion-graph "$@"
done
