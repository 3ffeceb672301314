#!/usr/bin/env bash
# Compiles the member of the last commit for this machine exactly as a release does, and prints its path.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"

git -C "$root" diff --quiet HEAD -- . ':!docs' ':!*/results*' || say "uncommitted changes are not included in this member"
binaries="$("$root/release/programs.sh" "$(uname -m)" member)"
echo "$binaries/metastore"
