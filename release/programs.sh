#!/usr/bin/env bash
# Compiles the binaries of a release for one architecture, and prints the directory that contains them:
#   release/programs.sh x86_64|aarch64
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
. "$root/release/zig.sh"
architecture="$1"
target="$architecture-unknown-linux-gnu"
binaries="$METASTORE_CACHE/release/programs/$architecture"

# compile WORKSPACE ARGUMENT...: cargo-auditable adds the list of dependencies to the binaries, where vulnerability scanners
# find it.
compile() {
  local workspace="$1"; shift
  (cd "$source/$workspace" && cargo auditable zigbuild --release --locked --target "$target.$GLIBC" "$@" >&2)
}

install_zig "$target"
copy_source
use_zig "$architecture"
say "compiling the binaries for $architecture"
# Profiling a member needs its symbol table, which Zig's linker would strip together with the debug information.
compile . --package=metastore --config=profile.release.package.metastore.strip=false
compile operator --package={metastore-operator,metastore-volume,metastore-archive,kubectl-metastore}
mkdir -p "$binaries"
cp "$CARGO_TARGET_DIR/$target/release"/{metastore,metastore-volume,metastore-archive,metastore-operator,kubectl-metastore} "$binaries/"
# Rust's objcopy supports all architectures, whereas binutils' supports only one.
LD_LIBRARY_PATH="$(rustc --print sysroot)/lib" "$(rustc --print target-libdir)/../bin/rust-objcopy" --strip-debug "$binaries/metastore"
echo "$binaries"
