#!/usr/bin/env bash
# Counts the instructions that members execute per operation, and fails on a 3 % regression against docs/performance/cost.md.
#   benches/cost/run.sh            compares with that page, and with its version in the previous release
#   benches/cost/run.sh --update   writes that page
#   benches/cost/run.sh --print    only prints
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
. "$root/tests/released/previous.sh"

command -v valgrind >/dev/null || install_packages "counting instructions" valgrind
built="$("$here/build.sh")"
{ read -r binary; read -r compiler; } <<<"$built"
page=docs/performance/cost.md released="$CARGO_TARGET_DIR/released-cost.md"
git -C "$root" show "$PREVIOUS_RELEASE:$page" >"$released" || die "this clone lacks the release $PREVIOUS_RELEASE: git fetch --unshallow"
clock="$CARGO_TARGET_DIR/frozen_clock.so"
${CC:-cc} -shared -fPIC -O2 -Wall -Werror -o "$clock" "$here/src/frozen_clock.c"
exec "$root/scripts/cargo.sh" test "${server_packages[@]}" --test cost -- \
  --metastore "$binary" --clock "$clock" --compiler "$compiler" --table "$root/$page" --released-table "$released" "$@"
