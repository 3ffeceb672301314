#!/usr/bin/env bash
# Compiles the binaries of a release for one architecture, and prints the directory that contains them:
#   release/programs.sh x86_64|aarch64 [member]
# With `member`, it compiles only the member. The variables of build.sh select the profile with which the member is optimised.
# The next build overwrites the directory, so a caller that reads it must hold the lock of cache.sh.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
. "$root/release/cache.sh"
. "$root/release/zig.sh"
. "$root/release/profile.sh"
architecture="$1" selection="${2:-all}"
target="$architecture-unknown-linux-gnu"
binaries="$METASTORE_CACHE/release/programs/$architecture"
# Cargo's target directory for releases. use_zig selects it.
builds="$CARGO_TARGET_DIR/distribution"

main() {
  check_build_paths
  copy_source
  install_zig "$target"
  mkdir -p "$binaries"

  if has_profile "$architecture"; then
    compile_optimised_member
  else
    say "compiling the member for $architecture, without a profile"
    rm -f "$binaries/$MEMBER_PROFILE"
    compile_member plain ""
    cp "$(member_path plain)" "$binaries/"
  fi
  # Rust's objcopy supports all architectures, whereas binutils' supports only one.
  LD_LIBRARY_PATH="$(rustc --print sysroot)/lib" "$(rustc --print target-libdir)/../bin/rust-objcopy" --strip-debug "$binaries/metastore"

  if [ "$selection" != member ]; then
    say "compiling the other binaries for $architecture"
    compile operator plain "" --package={metastore-operator,metastore-volume,metastore-archive,kubectl-metastore}
    cp "$builds/plain/$target/release"/{metastore-volume,metastore-archive,metastore-operator,kubectl-metastore} "$binaries/"
  fi
  echo "$binaries"
}

# compile WORKSPACE VARIANT RUST_FLAGS ARGUMENT...: each variant has its own directory, because cargo compiles everything again for
# other flags. cargo-auditable adds the list of dependencies to the binaries, where vulnerability scanners find it.
compile() (
  use_zig "$architecture"
  cd "$source/$1"
  RUSTFLAGS+=" $3" cargo auditable zigbuild --release --locked --target "$target.$GLIBC" --target-dir "$builds/$2" "${@:4}" >&2 7>&-
)

# compile_member VARIANT RUST_FLAGS: profiling a member needs its symbol table, which Zig's linker would strip together with the debug
# information.
compile_member() { compile . "$1" "$2" --package=metastore --config=profile.release.package.metastore.strip=false; }

# member_path VARIANT
member_path() { echo "$builds/$1/$target/release/metastore"; }

main
