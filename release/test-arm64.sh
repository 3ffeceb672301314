#!/usr/bin/env bash
# Runs the tests of the storage engine and of the raft log for arm64, in qemu. Arguments are passed to `cargo test`.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
. "$root/release/cache.sh"
. "$root/release/zig.sh"
target=aarch64-unknown-linux-gnu
check_build_paths
install_zig "$target"
command -v qemu-aarch64-static >/dev/null || install_packages "tests for arm64" qemu-user-static
libraries="$(mktemp -d)"
trap 'rm -rf "$libraries"' EXIT
"$root/release/base.sh" aarch64 "$libraries"
copy_source
use_zig aarch64
# Some tests re-execute the test binary, so the kernel has to run arm64 binaries with qemu.
handlers=/proc/sys/fs/binfmt_misc
if [ ! -e "$handlers/qemu-aarch64" ]; then
  [ "$(id -u)" -eq 0 ] || die "the kernel cannot run arm64 binaries; please run this as root, or install binfmt-support"
  [ -e "$handlers/register" ] || mount -t binfmt_misc binfmt_misc "$handlers"
  cat /usr/lib/binfmt.d/qemu-aarch64.conf >"$handlers/register"
fi
export QEMU_LD_PREFIX="$libraries"
cd "$source"
cargo-zigbuild test --locked --target "$target.$GLIBC" --package metastore-engine --package metastore-wal "$@" 7>&-
