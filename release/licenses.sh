#!/usr/bin/env bash
# Prints the licence texts of everything that a binary contains:
#   release/licenses.sh BINARY [TARGET]   such as metastore or kubectl-metastore, for a Rust target; by default the host's
#   release/licenses.sh etcdctl           for the architecture in GOARCH
# The texts are all licence files in the sources, so they include those of bundled C libraries.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/scripts/go.sh"
cd "$root"
binary="${1:?usage: licenses.sh BINARY [TARGET]}"

# Both print the directory and the heading of each component, separated by a tab.
list_crates() {
  local manifest=operator/Cargo.toml name version rest sources
  [ "$binary" != metastore ] || manifest=Cargo.toml
  # The crates of this project have a path after their version.
  cargo tree --quiet --locked --manifest-path "$manifest" --package "$binary" ${1:+--target "$1"} --edges normal,no-proc-macro \
    --prefix none --format '{p} {l}, {r}' | sed '/^[^ ]* [^ ]* (\//d; s/ (\*)$//; s/, $//' | while read -r name version rest; do
    sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${version#v}")
    printf '%s\t%s\n' "${sources[0]}" "$name $version: $rest"
  done
}
list_modules() {
  need_go "listing the licences of etcdctl"
  CGO_ENABLED=0 "$go" -C tests/reference/etcd list -deps -f $'{{with .Module}}{{.Dir}}\t{{.Path}} {{.Version}}{{end}}' go.etcd.io/etcd/etcdctl/v3
}

components="$(if [ "$binary" = etcdctl ]; then list_modules; else list_crates "${2:-}"; fi | sort --field-separator=$'\t' --key=2 --unique)"
mapfile -t directories < <(cut -f1 <<<"$components")
# The excluded directories are not compiled.
files="$(find "${directories[@]}" -regextype posix-extended -type d -regex '.*/(contrib|examples|programs|range_tree|testdata|tests)' -prune -o \
  -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' -o -iname 'notice*' -o -name PATENTS \) \
  ! -name '*.go' ! -name '*.rs' ! -name '*.toml' -printf '%H\t%P\n' | sort)"

cat <<END
The licences of the components of $binary

If a component offers a choice, as RocksDB does, the permissive licence applies. A component without a file has the standard text of
the licence in its heading. Rust's standard library has the Apache License 2.0, and Go's has the licence of golang.org/x/sys.
END
# Many components have the same text, which is printed only once.
awk -F '\t' '
  NR == FNR { file[$1, ++count[$1]] = $2; next }
  {
    print "\n======== " $2
    sub(/:.*/, "", $2)
    for (i = 1; i <= count[$1]; i++) {
      name = file[$1, i]; path = $1 "/" name; text = ""
      while ((getline line <path) > 0) text = text "\n" line
      close(path)
      if (text in first) print "\n-------- " name ": the same as " first[text]
      else { first[text] = name " of " $2; print "\n-------- " name "\n" text }
    }
  }' <(echo "$files") - <<<"$components"
