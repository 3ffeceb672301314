#!/usr/bin/env bash
# Compiles the member of the last commit for this machine exactly as a release does, and prints its path. The path contains the
# member's checksum, so a later build does not replace the file. The cache keeps the members that were requested last.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
. "$root/release/cache.sh"
MAX_MEMBERS=8
members="$METASTORE_CACHE/release/members"

check_build_paths
RELEASE_COMMIT="$(git -C "$root" rev-parse HEAD)"
export RELEASE_COMMIT
git -C "$root" diff --quiet HEAD -- . ':!docs' ':!*/results*' || say "uncommitted changes are not included in this member"

lock_cache
binaries="$("$root/release/programs.sh" "$(uname -m)" member)"

directory="$members/$(sha256sum <"$binaries/metastore" | cut -c1-16)"
mkdir -p "$directory"
# A benchmark may be running the existing file, so it is replaced by a rename. This also updates the time of the directory.
cp "$binaries/metastore" "$directory/metastore.new"
mv "$directory/metastore.new" "$directory/metastore"
ls -dt "$members"/* | tail -n "+$((MAX_MEMBERS + 1))" | xargs --delimiter='\n' rm -rf
echo "$directory/metastore"
