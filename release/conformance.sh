#!/usr/bin/env bash
# Runs the conformance tests with the member that a release ships for this machine. Arguments are passed to tests/conformance/run.sh.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
version="$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")"
archive="$DIST/metastore-$version-linux-$(debian_name "$(uname -m)").tar.gz"
[ -f "$archive" ] || die "there is no $archive; \`make release\` writes it"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
tar --extract --file "$archive" --directory "$scratch" --strip-components=1
METASTORE_BIN="$scratch/metastore" "$root/tests/conformance/run.sh" "$@"
