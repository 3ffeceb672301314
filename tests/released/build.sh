#!/usr/bin/env bash
# Builds binaries of released commits, once per machine, and prints the directory of each:
#   tests/released/build.sh [operator] [COMMIT...]
# Builds the member, by default from the previous release, from which clusters are upgraded. With `operator` it also builds the
# operator and the other binaries of the members' image, and copies the release's charts.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
. "$root/tests/released/previous.sh"

# All commits of one run share a target directory in it.
work="$METASTORE_CACHE/released/build"

main() {
  local with_operator=""
  if [ "${1:-}" = operator ]; then with_operator=yes; shift; fi
  [ $# -gt 0 ] || set -- "$PREVIOUS_RELEASE"
  for release in "$@"; do
    [[ "$release" =~ ^[0-9a-f]{7}$ ]] || die "usage: build.sh [operator] [COMMIT...], with the first 7 digits of each commit"
  done
  mkdir -p "$METASTORE_CACHE/released"
  exec 9>"$METASTORE_CACHE/released/.lock"
  for release in "$@"; do
    binaries="$METASTORE_CACHE/released/$release"
    build metastore build_member
    if [ -n "$with_operator" ]; then build metastore-operator build_operator; fi
    echo "$binaries"
  done
  if [ -n "${has_built:-}" ]; then rm -rf "$work"; fi
}

# build BINARY COMMAND: runs the command unless the binary exists. If several runs need it, one builds it and the others wait.
build() {
  [ ! -x "$binaries/$1" ] || return 0
  if command -v flock >/dev/null; then flock 9; fi
  [ ! -x "$binaries/$1" ] || return 0
  say "building $1 of release $release, once for this machine"
  unpack
  mkdir -p "$binaries"
  "$root/scripts/install-build-tools.sh"
  "$2"
  has_built=yes
}

unpack() {
  has_release() { git -C "$root" cat-file -e "$release^{commit}" 2>/dev/null; }
  has_release || git -C "$root" fetch --quiet --unshallow 2>/dev/null || true
  has_release || die "this clone lacks the released commit $release: git fetch --unshallow"
  rm -rf "$work/source"
  mkdir -p "$work/source"
  # With the commit's timestamps, cargo would mistake the sources for ones that it has already compiled.
  git -C "$root" archive "$release" | tar --extract --touch --directory "$work/source"
  # The cached RocksDB has no flags for newer processors.
  rm -f "$work/source/.cargo/config.toml"
}

# compile [VARIABLE=VALUE...] cargo build ARGUMENT...: not optimised, because the tests do not depend on the speed. Only the given
# variables select compiled libraries.
compile() (
  cd "$work/source"
  env -u ROCKSDB_LIB_DIR -u JEMALLOC_OVERRIDE CARGO_TARGET_DIR="$work/target" CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_OPT_LEVEL=0 \
    CARGO_PROFILE_DEV_DEBUG=false "$@" --locked >&2 9>&-
)

# has_same_library CRATE DEPENDENCY: whether the release has this checkout's version of a native library's crate, and the same
# features in the dependencies whose names start with DEPENDENCY.
has_same_library() {
  describe() { sed -n "/^name = \"$2\"/,/^checksum/p" "$1/Cargo.lock"; grep "^$3" "$1/Cargo.toml"; }
  [ "$(describe "$root" "$@")" = "$(describe "$work/source" "$@")" ]
}

build_member() {
  local archive libraries=()
  if has_same_library librocksdb-sys rocksdb; then
    archive="$("$root/scripts/native-library.sh" rocksdb)"
    libraries+=("ROCKSDB_LIB_DIR=${archive%/*}" ROCKSDB_STATIC=1)
  fi
  if has_same_library tikv-jemalloc-sys tikv-jemalloc; then
    archive="$("$root/scripts/native-library.sh" jemalloc)"
    libraries+=("JEMALLOC_OVERRIDE=$archive")
  fi
  compile "${libraries[@]}" cargo build --package metastore
  mv "$work/target/debug/metastore" "$binaries/"
}

build_operator() {
  # It compiles its own jemalloc: unlike those of the cached one, its symbols have a prefix.
  compile cargo build --manifest-path operator/Cargo.toml \
    --package metastore-operator --package metastore-volume --package metastore-archive
  rm -rf "$binaries/charts"
  # The charts contain symbolic links to other directories of the release.
  cp -RL "$work/source/charts" "$binaries/charts"
  # The operator comes last, because its existence shows that everything is complete.
  mv "$work/target/debug"/metastore-{volume,archive} "$binaries/"
  mv "$work/target/debug/metastore-operator" "$binaries/"
}

main "$@"
