#!/usr/bin/env bash
# Writes kubernetes.md from introduction.md and from kubernetes.json in the same directory. If that is docs/performance, three figures
# are also written to the READMEs.
#   benches/kubernetes/page.sh DIRECTORY
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
root="$here/../.." record="$1/kubernetes.json"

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
} >"$1/kubernetes.md"
if [ "$1" -ef "$root/docs/performance" ]; then
  update_readme README.md en
  update_readme README.zh.md zh
fi
