# Sourced by the scripts of a release. The names under which it is published stand only here; `make documents` compares them with the
# pages. RELEASE_REGISTRY selects another registry, and RELEASE_DIST another directory for the files of a release.
# shellcheck shell=bash disable=SC2034
REPOSITORY=https://github.com/metastore-io/metastore
REGISTRY="${RELEASE_REGISTRY:-ghcr.io/metastore-io}"
DIST="$(realpath --canonicalize-missing "${RELEASE_DIST:-$root/dist}")"
[[ "${PGO:-1}" = [01] ]] || die "PGO must be 0 or 1, not $PGO"
if [ -n "${RELEASE_PROFILE:-}" ]; then
  [ -f "$RELEASE_PROFILE" ] || die "RELEASE_PROFILE names no file: $RELEASE_PROFILE"
  [ "${PGO:-1}" = 1 ] || die "RELEASE_PROFILE cannot be combined with PGO=0"
  # llvm-profdata also reads raw and text profiles, but rustc ignores them with a warning. An indexed one begins with these bytes.
  cmp --silent --bytes=8 "$RELEASE_PROFILE" <(printf '\xfflprofi\x81') ||
    die "RELEASE_PROFILE is not an indexed profile, such as the .profdata file of a release: $RELEASE_PROFILE"
  RELEASE_PROFILE="$(realpath "$RELEASE_PROFILE")"
fi

# Tools from PyPI, crates.io and conda-forge. Other tools written in Go have their versions in tools/go.mod.
ZIG=0.15.2
CARGO_ZIGBUILD=0.24.1
CARGO_AUDITABLE=0.7.7
SYFT=1.44.0
# The oldest version of glibc with which the programs run.
GLIBC=2.28
# Packages with the libraries that programs of tests need, and that Zig links into those of a release.
TEST_LIBRARIES=(libgcc-s1 libstdc++6)
# The Rust targets of the kubectl plugin for other systems, by the names of their archives. .github/workflows/plugin.yaml compiles them.
declare -A PLUGIN_TARGETS=([darwin-amd64]=x86_64-apple-darwin [darwin-arm64]=aarch64-apple-darwin [windows-amd64]=x86_64-pc-windows-msvc)
# The name of the member's profile (profile.sh) among the binaries.
MEMBER_PROFILE=metastore.profdata

# has_profile ARCHITECTURE: whether the member is compiled with a profile. Training runs the member, so it needs an x86-64 machine.
has_profile() {
  [ "$1" = x86_64 ] && [ "${PGO:-1}" != 0 ] && { [ -n "${RELEASE_PROFILE:-}" ] || [ "$(uname -m)" = x86_64 ]; }
}

# debian_name ARCHITECTURE: prints Debian's name, which Go and container images use as well.
debian_name() { case "$1" in x86_64) echo amd64 ;; aarch64) echo arm64 ;; *) die "there are no releases for $1" ;; esac; }
