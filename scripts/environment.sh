# Sourced by the other scripts. Sets the directories for cached builds, which are outside the checkout so that new clones can use
# them, and installs missing packages.
METASTORE_CACHE="${METASTORE_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/metastore}"
export METASTORE_CACHE
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$METASTORE_CACHE/target}"
# Links are resolved, because tests call scripts through the link that select-checkout.sh points at this directory.
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)"
# The pages are UTF-8. Debian always has this locale.
export LC_ALL=C.UTF-8

say() { printf '\033[1m==> %s\033[0m\n' "$*" >&2; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }

# install_packages WHY PACKAGE...: installs Debian packages as root or with sudo, or prints what to install.
install_packages() {
  local why="$1"; shift
  command -v apt-get >/dev/null || die "$why needs packages, and this system has no apt-get; please install them
  on Fedora: dnf install $(fedora_names "$@")
  elsewhere: the equivalent of Debian's $*"
  local as_root=()
  if [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || die "$why needs packages; please run as root: apt-get install $*"
    as_root=(sudo)
  fi
  say "$why needs packages; installing them with apt-get: $*"
  "${as_root[@]}" apt-get update -qq >&2 || say "apt-get update failed; continuing with the existing package lists"
  # Another script may be installing packages.
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" \
    -o DPkg::Lock::Timeout=600 >&2 ||
    die "apt-get could not install: $*"
}

# fedora_names PACKAGE...: prints Fedora's names for the Debian packages that `make run` and `make test` need.
fedora_names() {
  sed 's/g++/gcc-c++/; s/libc6-dev/glibc-devel/; s/libclang-dev/clang-devel/; s/libprotobuf-dev/protobuf-devel/; s/iproute2/iproute/' <<<"$*"
}

# select_rust WHY: selects the version of Rust that the releases are compiled with, and installs it if this machine has another one.
select_rust() {
  local version
  version="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' "$root/Cargo.toml")"
  [[ "$(rustc --version)" != "rustc $version"[.\ ]* ]] || return 0
  say "$1 needs Rust $version, and this machine has $(rustc --version); installing Rust $version alongside it with rustup"
  rustup toolchain install "$version" --profile minimal --no-self-update >&2 ||
    die "$1 needs Rust $version; please install it with rustup"
  export RUSTUP_TOOLCHAIN="$version"
}
