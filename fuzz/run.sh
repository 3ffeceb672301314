#!/usr/bin/env bash
# Runs the decoders with libFuzzer, which prefers mutations that reach new code:
#   fuzz/run.sh [DECODER...]
#   fuzz/run.sh --check      only checks that decoders.rs lists all decoders, and that Cargo.lock is up to date
#   METASTORE_SOAK_SECONDS   duration for each decoder (600)
# Without arguments it runs all decoders, one per core. Input that reached new code is stored in the cache and used again. An input that
# fails is stored, too, and `METASTORE_FUZZ_INPUT=<file> scripts/cargo.sh test -p <crate> fuzzing` decodes it again. A copy in
# `tests/fuzzing/regressions/<decoder>/` becomes part of the unit tests.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
cd "$root"

if [ "${1:-}" = --check ]; then
  defined="$(grep -rhoP --include=fuzzing.rs '^pub const \K\w+(?=: Decoder)' server operator | sort)"
  listed="$(grep -oP '::fuzzing::\K\w+' fuzz/decoders.rs | sort)"
  diff <(echo "$defined") <(echo "$listed") >&2 || die "fuzz/decoders.rs must list the decoders of all \`fuzzing\` modules"
  cargo tree --quiet --manifest-path fuzz/Cargo.toml --locked >/dev/null || die "please update fuzz/Cargo.lock"
  echo "fuzz/decoders.rs lists all $(wc -l <<<"$listed") decoders"
  exit
fi

CARGO_FUZZ_VERSION=0.13.2
scripts/install-build-tools.sh
# After this call, the modification times of the sources no longer move backwards.
scripts/select-checkout.sh >/dev/null
if [ "$(cargo fuzz --version 2>/dev/null)" != "cargo-fuzz $CARGO_FUZZ_VERSION" ]; then
  say "installing cargo-fuzz"
  cargo install --quiet --locked --version "$CARGO_FUZZ_VERSION" cargo-fuzz >&2
fi
# Without a sanitizer, cargo-fuzz uses only flags of stable Rust: docs/decisions/0050-fuzzing-on-stable-rust.md.
target="$(rustc -vV | sed -n 's/^host: //p')"
cargo fuzz build --fuzz-dir fuzz --target-dir "$CARGO_TARGET_DIR/fuzz" --sanitizer none --codegen-units 16 decoders >&2
binary="$CARGO_TARGET_DIR/fuzz/$target/release/decoders"

directory="$METASTORE_CACHE/fuzz"
seconds="${METASTORE_SOAK_SECONDS:-600}"
outputs="$(mktemp -d)"
trap 'rm -rf "$outputs"' EXIT
# libFuzzer warns that there is no sanitizer.
mapfile -t all < <("$binary" 2>/dev/null)
[ ${#all[@]} -gt 0 ] || die "$binary prints no decoders"
[ $# -gt 0 ] || set -- "${all[@]}"
for decoder in "$@"; do
  [[ " ${all[*]} " = *" $decoder "* ]] || die "unknown decoder $decoder; available: ${all[*]}"
done

# fuzz DECODER: writes the output of libFuzzer to $outputs/DECODER, and renames that file if the decoder fails.
fuzz() {
  say "decoder $1 for $seconds s"
  mkdir -p "$directory/corpus/$1" "$directory/failures"
  METASTORE_DECODER="$1" METASTORE_CORPUS="$directory/corpus/$1" "$binary" \
    -max_total_time="$seconds" -timeout=60 -rss_limit_mb=4096 -print_final_stats=1 \
    -artifact_prefix="$directory/failures/$1-" "$directory/corpus/$1" >"$outputs/$1" 2>&1 || mv "$outputs/$1" "$outputs/$1.failed"
}

for decoder in "$@"; do
  [ "$(jobs -r | wc -l)" -lt "$(nproc)" ] || wait -n
  fuzz "$decoder" &
done
wait
failed=0
for decoder in "$@"; do
  [ -f "$outputs/$decoder.failed" ] || continue
  echo "Error: decoder $decoder failed"
  tail -n 40 "$outputs/$decoder.failed"
  failed=$((failed + 1))
done
inputs="$(awk '$1 == "stat::number_of_executed_units:" { sum += $2 } END { printf "%d", sum }' "$outputs"/*)"
echo "soak: $# decoders for $seconds s each, $inputs inputs, $failed decoders failed"
[ "$failed" -eq 0 ]
