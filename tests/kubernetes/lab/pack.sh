#!/usr/bin/env bash
# Creates an image with programs of this machine, without Docker:
#   tests/kubernetes/lab/pack.sh ARCHIVE NAME:TAG PROGRAM...
# Each program is in /bin, with its shared libraries; the first one is the entry point. The same programs result in the same bytes.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/release/settings.sh"
. "$root/release/archive.sh"
[ $# -ge 3 ] || die "usage: pack.sh ARCHIVE NAME:TAG PROGRAM..."
archive="$1" name="$2"; shift 2

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/files/bin" "$scratch/files/tmp"
chmod 1777 "$scratch/files/tmp"
for program in "$@"; do
  install -m 755 "$program" "$scratch/files/bin/"
  # A static program has no libraries, which ldd reports as an error.
  # A position-independent program without libraries still needs the loader, which ldd omits.
  { ldd "$program" || true; readelf --program-headers "$program"; } 2>/dev/null |
    sed -n -e 's,^[^/]*\(/[^ ]*\) (.*,\1,p' -e 's,.*program interpreter: \(.*\)]$,\1,p' | while read -r library; do
    install -D -m 755 "$library" "$scratch/files$library"
  done
done
# Like the published image, that of the member has the name by which manifests for etcd call it.
if [ -e "$scratch/files/bin/metastore" ]; then ln -s metastore "$scratch/files/bin/etcd"; fi
# Not compressed, because the images are read only once.
archive "$scratch/layer.tar" "$scratch/files"
write_image "$archive" "$name" "{\"Entrypoint\": [\"/bin/$(basename "$1")\"], \"Env\": [\"PATH=/bin\"], \"WorkingDir\": \"/\"}" \
  "$(debian_name "$(uname -m)")=$scratch/layer.tar"
