#!/usr/bin/env bash
# Installs the build tools that rustup does not provide:
#   scripts/install-build-tools.sh        a C and a C++ compiler, make, and libclang for RocksDB's bindings
#   scripts/install-build-tools.sh rust   only the C compiler and make, which are enough without RocksDB
set -euo pipefail
. "$(dirname "$0")/environment.sh"

command -v cargo >/dev/null || die "cargo is not in PATH: install Rust with rustup (https://rustup.rs), then open a new shell"
missing=()
# rustc uses cc as its linker.
command -v cc >/dev/null || missing+=(gcc libc6-dev)
command -v make >/dev/null || missing+=(make)
if [ "${1:-}" = rust ]; then
  [ ${#missing[@]} -eq 0 ] || install_packages "the build" "${missing[@]}"
  exit
fi

compiler="${CXX:-g++}"
command -v "${compiler%% *}" >/dev/null || missing=(g++ "${missing[@]}")
# libclang-cpp, which other packages install, does not count: bindgen cannot use it.
have_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] || compgen -G "${METASTORE_LLVM_DIRECTORIES:-/usr/lib/llvm-*}/lib/libclang.so*" >/dev/null
}
have_libclang || missing+=(libclang1-14 libclang-common-14-dev)
[ ${#missing[@]} -eq 0 ] || install_packages "the build of RocksDB" "${missing[@]}"
