#!/usr/bin/env bash
# Writes the files that all images of an architecture contain: glibc, certificates of public CAs, and time zones. There is no shell.
#   release/base.sh x86_64|aarch64 DIRECTORY [PACKAGE...]    also writes the shared libraries in other packages
# They are from the packages of Debian 12, whose signatures apt checks. RELEASE_DEBIAN selects another mirror.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
architecture="$(debian_name "$1")" directory="$2"; shift 2
packages=(base-files ca-certificates libc6 tzdata "$@")
keys=/usr/share/keyrings/debian-archive-keyring.gpg
[ -e "$keys" ] || install_packages "the base of the images" debian-archive-keyring
command -v apt-get >/dev/null || die "the base of the images comes from packages of Debian; this system has no apt-get"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch"/{state/lists/partial,cache/archives/partial,packages,files}
chmod -R a+rX "$scratch"
mirror="${RELEASE_DEBIAN:-http://deb.debian.org}"
cat >"$scratch/sources" <<END
deb [signed-by=$keys] $mirror/debian bookworm main
deb [signed-by=$keys] $mirror/debian-security bookworm-security main
END
# The lists and settings of this machine remain as they are. Its installed packages are ignored, because apt would prefer newer ones.
apt() {
  apt-get -qq -o Dir::State="$scratch/state" -o Dir::Cache="$scratch/cache" -o Dir::Etc::SourceList="$scratch/sources" \
    -o Dir::Etc::SourceParts=/dev/null -o Dir::State::status=/dev/null -o APT::Sandbox::User=root \
    -o APT::Architecture="$architecture" -o APT::Architectures="$architecture" "$@" >&2
}
apt update || die "apt-get could not read the packages of $mirror"
(cd "$scratch/packages" && apt download "${packages[@]}") || die "apt-get could not fetch: ${packages[*]}"

files="$scratch/files"
mkdir -p "$directory"/{etc/ssl/certs,tmp,var/lib/dpkg/status.d}
for package in "$scratch"/packages/*.deb; do
  dpkg-deb --extract "$package" "$files"
  # Scanners for vulnerabilities find the packages of an image here.
  dpkg-deb --field "$package" >"$directory/var/lib/dpkg/status.d/$(dpkg-deb --field "$package" Package)"
done
cat "$files"/usr/share/ca-certificates/mozilla/*.crt >"$directory/etc/ssl/certs/ca-certificates.crt"
cp -a "$files"/lib* "$directory/"
(shopt -s nullglob
  cd "$files" && cp -a --parents usr/lib/os-release usr/lib/*/*.so* usr/share/zoneinfo usr/share/doc/*/copyright "$directory/")
ln -s ../usr/lib/os-release "$directory/etc/os-release"
echo 'hosts: files dns' >"$directory/etc/nsswitch.conf"
printf '%s\n' 'root:x:0:0:root:/:/sbin/nologin' 'nonroot:x:65532:65532:nonroot:/tmp:/sbin/nologin' >"$directory/etc/passwd"
printf '%s\n' 'root:x:0:' 'nonroot:x:65532:' >"$directory/etc/group"
chmod 1777 "$directory/tmp"
