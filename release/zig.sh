# Sourced, after environment.sh and settings.sh. Cross-compiles for other architectures and older glibc versions. Zig is the C and C++
# compiler and the linker, because it ships the libraries for all these targets.
# shellcheck disable=SC2154 # environment.sh sets root
tools="$METASTORE_CACHE/release/tools-$ZIG-$CARGO_ZIGBUILD-$CARGO_AUDITABLE"

# install_zig TARGET: installs Zig and what it needs for a Rust target.
install_zig() {
  "$root/scripts/install-build-tools.sh"
  select_rust "a release"
  if [ ! -x "$tools/bin/cargo-auditable" ]; then
    say "installing Zig, cargo-zigbuild and cargo-auditable, only for releases"
    if ! python3 -m pip --version >/dev/null 2>&1; then install_packages "installing Zig" python3-pip; fi
    python3 -m pip install --quiet --disable-pip-version-check --no-deps --upgrade --target "$tools" \
      "ziglang==$ZIG" "cargo-zigbuild==$CARGO_ZIGBUILD" >&2 || die "pip could not install ziglang and cargo-zigbuild"
    cargo install --quiet --locked --root "$tools" "cargo-auditable@$CARGO_AUDITABLE" >&2 ||
      die "cargo could not install cargo-auditable"
  fi
  if [ ! -d "$(rustc --print target-libdir --target "$1")" ]; then
    rustup target add "$1" >&2 || die "rustup could not install Rust's standard library for $1"
  fi
}

# use_zig ARCHITECTURE: sets the environment of cargo-zigbuild for $source.
use_zig() {
  export PATH="$tools/bin:$PATH" CARGO_ZIGBUILD_ZIG_PATH="$tools/ziglang/zig"
  export CARGO_TARGET_DIR="$CARGO_TARGET_DIR/distribution" CARGO_INCREMENTAL=0 CARGO_PROFILE_RELEASE_DEBUG=false
  local suffix="$1_unknown_linux_gnu" cargo="${CARGO_HOME:-$HOME/.cargo}"
  # The binaries must not depend on the directories of this machine.
  export RUSTFLAGS="--remap-path-prefix=$source=metastore --remap-path-prefix=$CARGO_TARGET_DIR=target --remap-path-prefix=$cargo=cargo"
  local flags="-ffile-prefix-map=$CARGO_TARGET_DIR=target -ffile-prefix-map=$cargo=cargo"
  export "CFLAGS_$suffix=$flags" "CXXFLAGS_$suffix=$flags"
  # Nor on its processor and kernel, which jemalloc's build examines. arm64 kernels have pages of up to 64 KiB; a jemalloc for
  # larger pages works with smaller ones, but not the other way round.
  export JEMALLOC_SYS_WITH_LG_VADDR=48 JEMALLOC_SYS_WITH_LG_HUGEPAGE=21 JEMALLOC_SYS_WITH_LG_PAGE=12
  if [ "$1" = aarch64 ]; then JEMALLOC_SYS_WITH_LG_PAGE=16; fi
  # Nor on the time. Any constant works; with the date of the commit, cargo would compile all C code again for each commit.
  export SOURCE_DATE_EPOCH=1798153135
  # Heap profiles need a function of libunwind, for which jemalloc's build looks only in libgcc.
  export "$(tr '[:lower:]' '[:upper:]' <<<"$suffix")_LDFLAGS=-lunwind"
  # Compiles RocksDB in a third of the time.
  export "CXX_$suffix=$root/scripts/rocksdb-compiler.sh"
  export ROCKSDB_CXX="cargo-zigbuild zig c++ -- -fno-sanitize=all -target $1-linux-gnu.$GLIBC"
}
