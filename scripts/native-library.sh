#!/usr/bin/env bash
# Compiles a C or C++ library once per machine, and prints the path of its archive in the cache:
#   scripts/native-library.sh rocksdb|jemalloc
#   METASTORE_ROCKSDB_CXXFLAGS   further flags for the compiler; each value has its own archive
# cargo would compile it again for each profile, set of features and target directory. The sources are those of the library's crate.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
cd "$root"

main() {
  case "${1:-}" in
    rocksdb) CXXFLAGS="${CXXFLAGS:-} ${METASTORE_ROCKSDB_CXXFLAGS:-}" cached librocksdb.a "$(rocksdb_inputs)" compile_rocksdb ;;
    jemalloc) cached libjemalloc_pic.a "$(jemalloc_inputs)" compile_jemalloc ;;
    *) die "usage: native-library.sh rocksdb|jemalloc" ;;
  esac
}

# cached ARCHIVE INPUTS COMPILE: prints the path of the archive for these inputs. If it is missing, the function COMPILE writes it to
# the directory in its argument.
cached() {
  local directory
  directory="$METASTORE_CACHE/libraries/$({ echo "$2"; declare -f "$3"; uname -m; } | sha256sum | cut -c1-16)"
  if [ ! -f "$directory/$1" ]; then
    mkdir -p "$directory"
    # If two builds need the library at the same time, the second one waits and uses the archive of the first.
    exec 9>"$directory/.lock"
    if command -v flock >/dev/null; then flock 9; fi
  fi
  if [ ! -f "$directory/$1" ]; then
    rm -rf "$directory/build"
    mkdir "$directory/build"
    "$3" "$directory/build" >&2 9>&-
    mv "$directory/build/$1" "$directory/"
    rm -rf "$directory/build"
  fi
  echo "$directory/$1"
}

# locked CRATE: prints the version and the checksum of a crate.
locked() { sed -n "/^name = \"$1\"/,/^checksum/p" Cargo.lock; }

rocksdb_inputs() {
  locked librocksdb-sys
  grep '^rocksdb = ' Cargo.toml
  grep -v '^#' scripts/rocksdb-compiler.sh
  printf %s "${METASTORE_ROCKSDB_CXXFLAGS:-}"
  # shellcheck disable=SC2086 # it may have arguments
  ${CXX:-g++} --version
}

# Optimised as by RocksDB's own Makefile. Debug information would make the library thirty times as large, and every link slow.
compile_rocksdb() {
  say "compiling RocksDB, once for this machine"
  env -u ROCKSDB_LIB_DIR CARGO_TARGET_DIR="$1" CARGO_PROFILE_RELEASE_DEBUG=false CARGO_PROFILE_RELEASE_OPT_LEVEL=2 \
    ROCKSDB_CXX="${CXX:-g++}" CXX="$root/scripts/rocksdb-compiler.sh" cargo check --locked --release --package librocksdb-sys
  mv "$1"/release/build/librocksdb-sys-*/out/librocksdb.a "$1/"
}

jemalloc_inputs() {
  locked tikv-jemalloc-sys
  # shellcheck disable=SC2086 # it may have arguments
  ${CC:-cc} --version
  getconf PAGESIZE
}

# The crate's own build compiles each source three times with full optimisation. The options here are those that it derives from the
# features of `tikv-jemallocator` and `tikv-jemalloc-ctl` in Cargo.toml.
compile_jemalloc() (
  say "compiling jemalloc, once for this machine"
  crate="$(cargo metadata --locked --format-version 1 --filter-platform "$(rustc --print host-tuple)" |
    sed -n 's,.*"manifest_path":"\([^"]*/tikv-jemalloc-sys[^"/]*\)/Cargo.toml".*,\1,p')"
  [ -d "$crate" ] || die "cargo did not report the sources of tikv-jemalloc-sys"
  version="$(locked tikv-jemalloc-sys | sed -n 's/^version = ".*+\(.*\)"$/\1/p')"
  cd "$1"
  cp -R "$crate/jemalloc/." "$crate/configure/configure" .
  run() { MAKEFLAGS='' "$@" >>log 2>&1 || { tail -n 40 log; die "jemalloc could not be compiled"; }; }
  run sh configure CC="${CC:-cc}" --with-version="$version" --disable-cxx --enable-doc=no --enable-shared=no \
    --with-private-namespace=_rjem_ --with-malloc-conf=background_thread:true --enable-prof --enable-stats
  # The first pass only lists the names of internal functions, so it neither optimises nor inlines.
  run make --jobs="$(nproc)" CC_MM= SPECIFIED_CFLAGS='-O0 -g0 -Dalways_inline=unused' include/jemalloc/internal/private_namespace.h
  run make --jobs="$(nproc)" CC_MM= SPECIFIED_CFLAGS='-g0 -ffunction-sections -fdata-sections' lib/libjemalloc_pic.a
  mv lib/libjemalloc_pic.a .
)

main "$@"
