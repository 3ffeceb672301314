#!/usr/bin/env bash
# Makes this checkout the one that the target directory is built from, and prints the path under which cargo must read it.
#
# All checkouts share the target directory, and a new clone compiles only what differs. For this cargo must see the same path, so
# it reads the checkout through a link. It compares modification times instead of contents, so after switching checkouts a file
# gets the time that it had in the previous one if its content is the same, and the current time if not. A time moves backwards only
# in a new clone, because another target directory would treat the file as unchanged.
set -euo pipefail
. "$(dirname "$0")/environment.sh"

mkdir -p "$CARGO_TARGET_DIR"
target="$(realpath "$CARGO_TARGET_DIR")"
link="$target/checkout"
exec 9>"$link.lock"
if command -v flock >/dev/null; then flock 9; fi

# identify CHECKOUT: prints an identifier that differs for a new clone in the same place.
identify() { echo "$1 $(stat --format='%i %W' "$1/scripts" 2>/dev/null)"; }

# list_sources CHECKOUT: prints the modification time, the checksum and the path of each file and directory, separated by tabs.
list_sources() (
  cd "$1"
  sources() { find . \( -name .git -o -name target -o -name dist -o -name '*.etcd' -o -samefile "$target" \) -prune -o "$@"; }
  # The times are read last, so a file that changes meanwhile counts as new.
  checksums="$(sources -type f -exec md5sum {} +)" || true
  awk -F '\t' 'NR == FNR { sum[substr($0, 35)] = substr($0, 1, 32); next } { print $1 "\t-" sum[$2] "\t" $2 }' \
    <(echo "$checksums") <(sources \( -type f -o -type d \) -printf '%T@\t%p\n')
)

previous="$(readlink "$link" || true)"
recorded="$(cat "$link.identity" 2>/dev/null || true)"
if [ "$recorded" != "$(identify "$root")" ]; then
  # A file may have been edited during the last build.
  if [ "$recorded" = "$(identify "$previous")" ]; then list_sources "$previous" >"$link.sources"; fi
  rm -f "$link.identity"
  touch "$link.sources" "$link.known"
  is_new=1
  if grep -qxF "$(identify "$root")" "$link.known" || [ -e "$root/target" ] || [ -e "$root/operator/target" ]; then is_new=0; fi
  [ "$is_new" -eq 0 ] || identify "$root" >>"$link.known"
  awk -F '\t' -v is_new="$is_new" '
    FILENAME == ARGV[1] { time[$2, $3] = $1; next }
    !(($2, $3) in time) { print "now", $3; next }
    is_new || time[$2, $3] > $1 { print "@" time[$2, $3], $3 }
  ' "$link.sources" <(list_sources "$root") |
    while read -r time path; do touch --no-create --date="$time" "$root/$path"; done
  ln -sfn "$root" "$link"
  identify "$root" >"$link.identity"
fi
list_sources "$root" >"$link.sources"
echo "$link"
