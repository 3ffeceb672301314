#!/usr/bin/env bash
# Runs the unit tests of the server and prints the line coverage of each crate. Fails if a test fails, or if the total coverage is below
# MIN_PERCENT per cent. Only the crates of the workspace are compiled for this; dependencies are shared with other builds.
# Arguments such as `-p metastore-mvcc` select crates; then there is no minimum.
#   COVERAGE_LINES=<file>   file for the sources with the execution count of each line
set -euo pipefail
. "$(dirname "$0")/environment.sh"

if [ $# -gt 0 ]; then MIN_PERCENT=0; else MIN_PERCENT=80; set -- --workspace --exclude metastore-simulation; fi
# Benchmarks, tests and generated code.
EXCLUDED='/(tests|benches|examples)/|/build\.rs$|/target/|/\.cargo/|/rustc/|/rustlib/'

llvm="$("$root/scripts/install-llvm-tools.sh")"
"$root/tests/reference/build.sh" >/dev/null

counts="$(mktemp -d "${TMPDIR:-/tmp}/metastore-coverage.XXXXXX")"
trap 'rm -rf "$counts"' EXIT
export RUSTC_WORKSPACE_WRAPPER="$root/scripts/instrument.sh"
export LLVM_PROFILE_FILE="$counts/%c%m.profraw"

"$root/scripts/cargo.sh" test --locked "$@"
binaries="$("$root/scripts/cargo.sh" test --locked --no-run --message-format=json "$@" 2>/dev/null |
  sed -n 's/.*"executable":"\([^"]*\)".*/--object=\1/p' | sort -u)"

"$llvm/llvm-profdata" merge --sparse -o "$counts/all" "$counts"/*.profraw
# shellcheck disable=SC2086 # one argument for each binary
report() { "$llvm/llvm-cov" "$1" --instr-profile="$counts/all" --ignore-filename-regex="$EXCLUDED" "${@:2}" $binaries; }
if [ -n "${COVERAGE_LINES:-}" ]; then report show >"$COVERAGE_LINES"; fi

# A source belongs to the directory that contains its src. Columns 8 and 9 are its lines, and those that were not executed.
report report | awk -v minimum="$MIN_PERCENT" '
  $1 ~ /\/src\// && $8 ~ /^[0-9]+$/ {
    crate = $1; sub(/\/src\/.*/, "", crate)
    lines[crate] += $8; missed[crate] += $9; all += $8; all_missed += $9
  }
  END {
    print "\nline coverage of the unit tests:"
    for (crate in lines) printf "%6.1f %%  of %6d  %s\n", 100 - 100 * missed[crate] / lines[crate], lines[crate], crate | "sort -n"
    close("sort -n")
    covered = all ? 100 - 100 * all_missed / all : 0
    printf "%6.1f %%  of %6d  all\n", covered, all
    printf "soak: %.1f %% of %d lines\n", covered, all
    if (covered < minimum) { printf "error: coverage is below %d %%\n", minimum > "/dev/stderr"; exit 1 }
  }'
