#!/usr/bin/env bash
# Writes a page from introduction.md and from DIRECTORY/results.json. For this directory, the page is docs/performance/kubernetes.md, and
# the READMEs get a chart of three figures. For another one, it is DIRECTORY/kubernetes.md.
#   benches/kubernetes/page.sh DIRECTORY
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
root="$here/../.." record="$1/results.json" output="$1"
if [ "$1" -ef "$here" ]; then output="$root/docs/performance"; fi

# render PROGRAM LANGUAGE [FIGURE...]
render() { jq --raw-output -L "$here" --arg language "$2" --from-file "$here/$1.jq" "$record" --args "${@:3}"; }

# update_readme FILE LANGUAGE: draws the chart, and replaces the line that shows it.
update_readme() {
  local figures=(cpu_s memory_mib data_mib) chart="docs/images/headline.$2.svg" caption page
  render chart "$2" "${figures[@]}" >"$root/$chart"
  caption="$(render caption "$2" "${figures[@]}")"
  page="$(awk -v link="]($chart)" -v caption="$caption" 'index($0, link) { $0 = "![" caption link } 1' "$root/$1")"
  echo "$page" >"$root/$1"
}

{
  cat "$here/introduction.md"
  printf '\n## Results\n\n'
  render headline en cpu_s memory_mib list_p99_ms write_p99_ms create_s data_mib
  render tables en
} >"$output/kubernetes.md"
if [ "$1" -ef "$here" ]; then
  printf '\n[All values](../../benches/kubernetes/results.json)\n' >>"$output/kubernetes.md"
  update_readme README.md en
  update_readme README.zh.md zh
fi
