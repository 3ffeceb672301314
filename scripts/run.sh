#!/usr/bin/env bash
# Builds a member and runs it in the foreground, for `make run`. The arguments are its flags.
#   ENGINE=memory   builds it without RocksDB, so without a C++ compiler and libclang
set -euo pipefail
. "$(dirname "$0")/environment.sh"

features=()
case "${ENGINE:-rocksdb}" in
  rocksdb) ;;
  memory) features=(--no-default-features); set -- --storage-engine=memory "$@" ;;
  *) die "ENGINE must be rocksdb or memory, not $ENGINE" ;;
esac
exec "$root/scripts/cargo.sh" run --locked --profile quick --package metastore "${features[@]}" -- "$@"
