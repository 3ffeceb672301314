#!/usr/bin/env bash
# Prints the path of the member for tests that need an optimised one. That is METASTORE_BIN if it is set, such as the member of a
# release. Otherwise the member is built from this checkout.
set -euo pipefail
. "$(dirname "$0")/environment.sh"

if [ -n "${METASTORE_BIN:-}" ]; then
  [[ -f "$METASTORE_BIN" && -x "$METASTORE_BIN" ]] || die "METASTORE_BIN must be an executable file, but $METASTORE_BIN is not"
  realpath "$METASTORE_BIN"
  exit
fi

"$root/scripts/cargo.sh" build --locked --release --package metastore >&2
echo "$CARGO_TARGET_DIR/release/metastore"
