#!/usr/bin/env bash
# Counts the instructions that members execute per operation, and fails on a 3 % regression against docs/performance/cost.md.
#   benches/cost/run.sh            compares with that page
#   benches/cost/run.sh --update   writes that page
#   benches/cost/run.sh --print    only prints
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"

command -v valgrind >/dev/null || install_packages "counting instructions" valgrind
built="$("$here/build.sh")"
{ read -r binary; read -r compiler; } <<<"$built"
clock="$CARGO_TARGET_DIR/frozen_clock.so"
${CC:-cc} -shared -fPIC -O2 -Wall -Werror -o "$clock" "$here/src/frozen_clock.c"
# Selects the whole workspace, to share compiled dependencies with the other tests.
exec "$root/scripts/cargo.sh" test --locked --workspace --exclude metastore-simulation --test cost -- \
  --metastore "$binary" --clock "$clock" --compiler "$compiler" --table "$root/docs/performance/cost.md" "$@"
