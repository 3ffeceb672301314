#!/usr/bin/env bash
# Runs the compiler in its arguments for a crate of this project. scripts/cargo.sh tells cargo to call it in the profile of the tests.
set -euo pipefail

# These tests take longer to optimise than to run. cargo has only one level for a library and its tests.
if [[ " $* " == *" --test "* ]]; then
  case "${CARGO_PKG_NAME#metastore-}/$CARGO_CRATE_NAME" in
    api/* | change-archive/* | data-dir/* | migration/* | node/* | peer/* | plan/scenarios | proto/* | raft/* | simulation/* | transport/*) set -- "$@" -C opt-level=0 ;;
  esac
fi
exec "$@"
