#!/usr/bin/env bash
# Compiles the programs of a release for one architecture, and prints the directory that contains them:
#   release/programs.sh x86_64|aarch64
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
. "$root/release/zig.sh"
architecture="$1"
target="$architecture-unknown-linux-gnu"
programs="$METASTORE_CACHE/release/programs/$architecture"

# compile WORKSPACE ARGUMENT...: cargo-auditable adds the list of dependencies to the programs, where scanners for vulnerabilities
# find it.
compile() {
  local workspace="$1"; shift
  (cd "$source/$workspace" && cargo auditable zigbuild --release --locked --target "$target.$GLIBC" "$@" >&2)
}

install_zig "$target"
copy_source
use_zig "$architecture"
say "compiling the programs for $architecture"
# The profiles of a member need the names of its functions, which Zig's linker would remove together with the debug information.
compile . --package=metastore --config=profile.release.package.metastore.strip=false
compile operator --package={metastore-operator,metastore-volume,metastore-archive,kubectl-metastore}
mkdir -p "$programs"
cp "$CARGO_TARGET_DIR/$target/release"/{metastore,metastore-volume,metastore-archive,metastore-operator,kubectl-metastore} "$programs/"
# Rust's objcopy supports all architectures, whereas that of binutils supports only one.
LD_LIBRARY_PATH="$(rustc --print sysroot)/lib" "$(rustc --print target-libdir)/../bin/rust-objcopy" --strip-debug "$programs/metastore"
echo "$programs"
