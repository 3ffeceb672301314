#!/usr/bin/env bash
# Tests that two builds of one commit write the same files. The second build has a different time zone, umask and
# temporary directory.
#   release/reproduce.sh             packages the host binaries of the last `make release` twice
#   release/reproduce.sh --compile   also compiles them twice: the second time from scratch, in another directory
# The variables of build.sh select architectures, binaries and the profile. Without RELEASE_PROFILE, the first build trains one.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/cache.sh"
case "$*" in
  '')
    [ -n "${RELEASE_PROGRAMS:-}" ] || lock_cache
    export RELEASE_PROGRAMS="${RELEASE_PROGRAMS:-$METASTORE_CACHE/release/programs/$(uname -m)}"
    [ -x "$RELEASE_PROGRAMS/metastore" ] || die "there are no binaries in $RELEASE_PROGRAMS; \`make release\` compiles them"
    ;;
  --compile)
    [ -z "${RELEASE_PROGRAMS:-}" ] || die "--compile cannot be combined with the prebuilt binaries of RELEASE_PROGRAMS"
    # The target directory of the second build is a temporary one.
    check_build_path TMPDIR "${TMPDIR:-/tmp}"
    ;;
  *) die "usage: release/reproduce.sh [--compile]" ;;
esac
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

RELEASE_DIST="$scratch/first" "$root/release/build.sh"
mkdir "$scratch/temporary"
(
  # Two trainings never give the same counts.
  for profile in "$scratch"/first/*.profdata; do
    [ ! -f "$profile" ] || export RELEASE_PROFILE="$profile"
  done
  umask 077
  export TZ=Asia/Shanghai TMPDIR="$scratch/temporary" CARGO_TARGET_DIR="$scratch/target"
  RELEASE_DIST="$scratch/second" "$root/release/build.sh"
)
if ! diff "$scratch"/{first,second}/SHA256SUMS >&2; then
  trap - EXIT
  die "two builds of $(git -C "$root" rev-parse --short HEAD) differ; both remain in $scratch"
fi
echo "soak: two builds for $(cd "$scratch/first" && ls -- *.deb | sed 's/.*_//; s/\.deb$//' | xargs) have the same $(wc -l <"$scratch/first/SHA256SUMS") checksums"
