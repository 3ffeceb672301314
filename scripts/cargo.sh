#!/usr/bin/env bash
# Runs a cargo build command, with the cached target directory and native libraries. Installs and compiles only what the
# selected packages need:
#   scripts/cargo.sh build --release
set -euo pipefail
. "$(dirname "$0")/environment.sh"
cd "$root"
[ $# -gt 0 ] || die "usage: cargo.sh COMMAND [ARGUMENT...]"
scripts/install-build-tools.sh rust

command="$1" manifest=Cargo.toml arguments=() selection=()
case "$command" in
  bench | build | check | clippy | doc | fix | run | rustc | test) shift ;;
  *) exec cargo "$@" ;;
esac
while [ $# -gt 0 ] && [ "$1" != -- ]; do
  case "$1" in
    --manifest-path) manifest="${2:?--manifest-path needs a path}"; shift 2; continue ;;
    --manifest-path=*) manifest="${1#*=}"; shift; continue ;;
    -p | --package | --exclude | -F | --features) selection+=("${@:1:2}") ;;
    -p?* | --package=* | --exclude=* | -F?* | --features=* | --workspace | --all-features | --no-default-features | --locked | --offline)
      selection+=("$1") ;;
  esac
  arguments+=("$1")
  shift
done

crates="$(cargo tree --manifest-path "$manifest" "${selection[@]}" --prefix none --format '{lib}')"
needs() { grep -qx "$1" <<<"$crates"; }
if needs etcd_client; then scripts/install-protoc.sh; fi
if needs tikv_jemalloc_sys; then
  JEMALLOC_OVERRIDE="$(scripts/native-library.sh jemalloc)"
  export JEMALLOC_OVERRIDE
fi
if needs librocksdb_sys; then
  scripts/install-build-tools.sh
  archive="$(scripts/native-library.sh rocksdb)"
  export ROCKSDB_LIB_DIR="${archive%/*}" ROCKSDB_STATIC=1
fi

if [[ "$command" != bench && ! " ${arguments[*]} " =~ \ (-r|--release|--profile)[\ =] ]]; then
  # With the path of the wrapper instead of its name, cargo would compile each clone again.
  export PATH="$root/scripts/wrapper:$PATH" RUSTC_WORKSPACE_WRAPPER="${RUSTC_WORKSPACE_WRAPPER:-unoptimised-tests.sh}"
fi

checkout="$(scripts/select-checkout.sh)"
exec cargo "$command" --manifest-path "$checkout/$(realpath --relative-to=. "$manifest")" "${arguments[@]}" "$@"
