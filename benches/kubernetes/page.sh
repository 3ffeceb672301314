#!/usr/bin/env bash
# Writes a page from introduction.md and from DIRECTORY/results.json. For this directory, the page is docs/performance/kubernetes.md, and
# the READMEs get three of its figures. For another one, it is DIRECTORY/kubernetes.md.
#   benches/kubernetes/page.sh DIRECTORY
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
root="$here/../.." record="$1/results.json" output="$1"
if [ "$1" -ef "$here" ]; then output="$root/docs/performance"; fi

# table PROGRAM LANGUAGE [FIGURE...]
table() { jq --raw-output -L "$here" --arg language "$2" --from-file "$here/$1.jq" "$record" --args "${@:3}"; }

# update_readme FILE LANGUAGE: replaces the table whose head names both stores.
update_readme() {
  local headline page
  headline="$(table headline "$2" cpu_s memory_mib data_mib)"
  page="$(HEADLINE="$headline" awk '
    /^[|].*[|] etcd [0-9.]+ [|] MetaStore [|]/ { print ENVIRON["HEADLINE"]; is_old = 1 }
    !/^[|]/ { is_old = 0 }
    !is_old' "$root/$1")"
  echo "$page" >"$root/$1"
}

{
  cat "$here/introduction.md"
  printf '\n## Results\n\n'
  table headline en cpu_s memory_mib list_p99_ms write_p99_ms create_s data_mib
  table tables en
} >"$output/kubernetes.md"
if [ "$1" -ef "$here" ]; then
  printf '\n[All values](../../benches/kubernetes/results.json)\n' >>"$output/kubernetes.md"
  update_readme README.md en
  update_readme README.zh.md zh
fi
