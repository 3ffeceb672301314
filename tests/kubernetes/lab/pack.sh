#!/usr/bin/env bash
# Creates an image from host binaries, without Docker:
#   tests/kubernetes/lab/pack.sh ARCHIVE NAME:TAG BINARY...
# Each binary is in /bin, with its shared libraries; the first one is the entry point. The image is reproducible.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/release/settings.sh"
. "$root/release/archive.sh"
[ $# -ge 3 ] || die "usage: pack.sh ARCHIVE NAME:TAG BINARY..."
archive="$1" name="$2"; shift 2

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/files/bin" "$scratch/files/tmp"
chmod 1777 "$scratch/files/tmp"
for binary in "$@"; do
  install -m 755 "$binary" "$scratch/files/bin/"
  # A static binary or a script has no libraries, which ldd reports as an error.
  # A position-independent binary without libraries still needs the loader, which ldd omits.
  { ldd "$binary" || true; readelf --program-headers "$binary" || true; } 2>/dev/null |
    sed -n -e 's,^[^/]*\(/[^ ]*\) (.*,\1,p' -e 's,.*program interpreter: \(.*\)]$,\1,p' | while read -r library; do
    install -D -m 755 "$library" "$scratch/files$library"
  done
done
# As in the published image, the binary is also available as `etcd`, the name that etcd's manifests use.
if [ -e "$scratch/files/bin/metastore" ]; then ln -s metastore "$scratch/files/bin/etcd"; fi
# Not compressed, because the images are read only once.
archive "$scratch/layer.tar" "$scratch/files"
write_image "$archive" "$name" "{\"Entrypoint\": [\"/bin/$(basename "$1")\"], \"Env\": [\"PATH=/bin\"], \"WorkingDir\": \"/\"}" \
  "$(debian_name "$(uname -m)")=$scratch/layer.tar"
