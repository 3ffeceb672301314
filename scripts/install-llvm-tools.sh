#!/usr/bin/env bash
# Prints the directory of llvm-cov and llvm-profdata for the LLVM version of rustc. Installs them with rustup, or else with micromamba.
set -euo pipefail
. "$(dirname "$0")/environment.sh"

bundled="$(rustc --print target-libdir)/../bin"
version="$(rustc --version --verbose | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')"
prefix="$METASTORE_CACHE/llvm-tools-$version"

if [ ! -x "$bundled/llvm-cov" ] && [ ! -x "$prefix/bin/llvm-cov" ]; then
  say "installing llvm-tools"
  rustup component add llvm-tools >&2 ||
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "llvm-tools=$version" >&2 ||
    die "neither rustup nor micromamba could install llvm-tools"
fi
if [ -x "$bundled/llvm-cov" ]; then echo "$bundled"; else echo "$prefix/bin"; fi
