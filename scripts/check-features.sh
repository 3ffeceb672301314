#!/usr/bin/env bash
# Checks that the package metastore-test-features of each workspace selects the same features as the whole workspace.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"

# features SELECTION...: prints each dependency with its version and its features.
features() { cargo tree "$@" --prefix none --format '{p}|{f}' | sed 's/ (\*)$//' | sort -u; }

# compare DIRECTORY SELECTION...
compare() {
  local all selected missing
  all="$(features "${@:2}")"
  selected="$(features --locked --manifest-path "$1/Cargo.toml")"
  missing="$(awk -F '|' 'NR == FNR { crates[$1]; lines[$0]; next } $1 in crates && !($0 in lines)' <(echo "$selected") <(echo "$all"))"
  [ -z "$missing" ] || die "$1/Cargo.toml must select these features:"$'\n'"$missing"
}

compare tests/features "${server_packages[@]}"
compare operator/features "${operator_packages[@]}"
echo "the tests of one crate use the dependencies of the whole workspace"
