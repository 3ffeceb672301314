#!/usr/bin/env bash
# Tries the build tools that rustup does not provide, and installs those that do not work:
#   scripts/install-build-tools.sh        a C and a C++ compiler, make, and libclang for RocksDB's bindings
#   scripts/install-build-tools.sh rust   only the C compiler and make, which are enough without RocksDB
set -euo pipefail
. "$(dirname "$0")/environment.sh"

command -v cargo >/dev/null || die "cargo is not in PATH: install Rust with rustup (https://rustup.rs), then open a new shell"
mkdir -p "$METASTORE_CACHE"
# /tmp can forbid the execution of files.
probe="$METASTORE_CACHE/probe-$$"
trap 'rm -f "$probe"' EXIT

# rustc uses cc as its linker.
has_c_compiler() { cc -x c - -o "$probe" <<<'int main(void) { return 0; }'; }

# shellcheck disable=SC2086 # it may have arguments
has_cxx_compiler() { ${CXX:-g++} -std=c++20 -fsyntax-only -x c++ - <<<'#include <concepts>'; }

# Looks where bindgen does. The library must load, and find its own headers, which some systems have in another package.
has_libclang() {
  [ -z "${LIBCLANG_PATH:-}" ] || return 0
  cc "$root/scripts/try-libclang.c" -o "$probe" -ldl || return 1
  local directory others="${LD_LIBRARY_PATH:-}:${LIBRARY_PATH:-}"
  for directory in /usr/{,local/}lib*{,/*,/*/*}/ /usr/local/llvm*/lib* $(llvm-config --libdir 2>/dev/null) ${others//:/ }; do
    set -- "$directory"/libclang{,-[0-9]*}.so*
    if [ $# -gt 0 ] && "$probe" "$@"; then return 0; fi
  done
  return 1
}

# list_missing [rust]: prints the packages of the tools that do not work.
list_missing() {
  has_c_compiler || echo gcc libc6-dev
  command -v make >/dev/null || echo make
  [ "${1:-}" != rust ] || return 0
  has_cxx_compiler || echo g++
  has_libclang || echo libclang-dev
}

shopt -s nullglob
missing="$(list_missing "$@" 2>/dev/null)"
[ -n "$missing" ] || exit 0
# shellcheck disable=SC2086 # a list
install_packages "the build" $missing
missing="$(list_missing "$@")"
[ -z "$missing" ] || die "the tools in these packages still do not work: ${missing//$'\n'/ }
  CXX selects another compiler for C++20, and LIBCLANG_PATH the directory of another libclang"
