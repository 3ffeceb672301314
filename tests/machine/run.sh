#!/usr/bin/env bash
# Boots Debian's kernel in qemu, and tests a member there with cgroup v2, transparent huge pages, XFS and btrfs.
#   tests/machine/run.sh [CASE...]     the cases are the functions `case_*` of guest.sh; all by default
# METASTORE_BIN selects the binary instead of a release build. The guest is emulated and has no network, so this needs neither
# root nor KVM. It has GUEST_CPUS processors (1); for the servers, more are imitated.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
here="$root/tests/machine"
PATH="$PATH:/usr/sbin:/sbin"
kernel="$METASTORE_CACHE/guest-kernel"
# The flavour for virtual machines: the same settings for memory and file systems, and fewer drivers.
KERNEL_PACKAGE=linux-image-cloud-amd64
TIMEOUT_SECONDS=3600

install_tools() {
  local tool missing=()
  for tool in qemu-system-x86_64:qemu-system-x86 busybox:busybox mkfs.btrfs:btrfs-progs mkfs.xfs:xfsprogs modprobe:kmod \
    cpio:cpio curl:curl cc:gcc strip:binutils; do
    command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
  done
  [ ${#missing[@]} -eq 0 ] || install_packages "the virtual machine" "${missing[@]}"
}

# Unpacks the kernel and the modules that the guest loads into the cache. Installing it would change how this machine boots.
fetch_kernel() (
  mkdir -p "$scratch/package/kernel/modules" "$METASTORE_CACHE"
  cd "$scratch/package"
  package="$(apt-cache depends "$KERNEL_PACKAGE" | awk '/Depends: linux-image/ { print $2 }')" && apt-get download -qq "$package" ||
    die "cannot download Debian's $KERNEL_PACKAGE; run apt-get update, on Debian 12"
  dpkg-deb --extract ./*.deb .
  version="${package#linux-image-}"
  depmod --basedir . "$version"
  number=10
  for module in $(modprobe --dirname . --set-version "$version" --show-depends --all virtio_pci virtio_blk xfs btrfs |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    cp "$module" "kernel/modules/$((number++))-${module##*/}"
  done
  cp "boot/vmlinuz-$version" kernel/vmlinuz
  mv kernel "$kernel"
)

# add_binary FILE NAME: copies it into the guest, with its shared libraries.
add_binary() {
  strip -o "$guest/bin/$2" "$1"
  { ldd "$1" 2>/dev/null || true; } | awk '{ for (i = 1; i <= NF; i++) if ($i ~ "^/") print $i }' |
    xargs --no-run-if-empty cp --parents --dereference --target-directory "$guest"
}

# Prints requests for curl: puts of 2 to 12 kB under 64 prefixes, and lists of these prefixes.
print_load() {
  # Each line is a value. The keys are valid base64, too.
  head -c $((1600 * 12000)) /dev/urandom | base64 -w16000 | awk '{
    group = sprintf("load%03d", NR % 64)
    print (NR > 1 ? "next\n" : "") "fail\noutput = /dev/null\nurl = 127.0.0.1:2379/v3/kv/" (NR % 21 ? "put" : "range")
    if (NR % 21) print "data = {\"key\":\"" group sprintf("A%04d", NR) "\",\"value\":\"" substr($0, 1 + NR * 37 % 3333 * 4) "\"}"
    else print "data = {\"key\":\"" group "A\",\"range_end\":\"" group "B\"}"
  }'
}

[ "$(uname -m)" = x86_64 ] || die "the guest runs the binaries of this machine, which must be x86-64"
mapfile -t cases < <(sed -n 's/^case_\([a-z_]*\)().*/\1/p' "$here/guest.sh")
for name in "$@"; do
  [[ " ${cases[*]} " == *" $name "* ]] || die "there is no case $name; select from: ${cases[*]}"
done
[ $# -gt 0 ] || set -- "${cases[@]}"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
guest="$scratch/guest"
install_tools
[ -d "$kernel" ] || fetch_kernel
METASTORE_BIN="$("$root/scripts/optimised-member.sh")"

mkdir -p "$guest"/{bin,dev,proc,sys,tmp,data}
add_binary "$METASTORE_BIN" metastore
add_binary "$("$root/tests/reference/build.sh")/etcd" etcd
for tool in busybox curl fallocate; do add_binary "$(command -v "$tool")" "$tool"; done
ln -s busybox "$guest/bin/sh"
cc -shared -fPIC -o "$guest/cores.so" "$here/cores.c"
cp -R "$kernel/modules" "$guest"
cp "$here/guest.sh" "$guest/init"
print_load >"$guest/load"
(cd "$guest" && find . | cpio --quiet --create --format=newc --owner=0:0) >"$scratch/initrd"
drives=()
for system in xfs btrfs; do
  truncate --size=700M "$scratch/$system"
  "mkfs.$system" -q "$scratch/$system" >/dev/null
  drives+=(-drive "file=$scratch/$system,format=raw,if=virtio,cache=unsafe")
done

timeout --foreground "$TIMEOUT_SECONDS" qemu-system-x86_64 -accel tcg,thread=single -cpu Westmere -smp "${GUEST_CPUS:-1}" -m 2G \
  -nodefaults -nic none -display none -serial stdio -no-reboot "${drives[@]}" -kernel "$kernel/vmlinuz" -initrd "$scratch/initrd" \
  -append "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests -- $*" </dev/null | sed -u 's/\r//' | tee "$scratch/console"
grep -qx "all cases have passed" "$scratch/console" || die "a case has failed in the virtual machine"
