#!/usr/bin/env bash
# Writes docs/performance.md from introduction.md, the records in results/, and benches/huge/results.md.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
command -v jq >/dev/null || install_packages "the page of the benchmarks" jq

{
  cat "$here/introduction.md"
  for record in "$here"/results/load-*.json; do
    name="$(basename "$record" .json)"
    case "$name" in load-1) title="One member" ;; load-3) title="Three members" ;; *) title="${name#load-} members" ;; esac
    printf '\n## %s\n\n' "$title"
    jq --raw-output -L "$here/../kubernetes" --slurpfile figures "$here/figures.json" --from-file "$here/summary.jq" "$record"
    printf '[Goals, further workloads and flags](../benches/load/results/%s.md)\n' "$name"
  done
  printf '\n## A huge store\n\n'
  cat "$root/benches/huge/results.md"
} >"$root/docs/performance.md"
say "wrote docs/performance.md"
