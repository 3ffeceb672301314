#!/usr/bin/env bash
# Writes docs/performance.md from introduction.md, the complete tables in results/, and benches/huge/results.md.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"

# summary TABLES: prints one row for each workload, with the values of etcd and of MetaStore.
summary() {
  awk -F ' *[|] *' '
    $2 == "load" { measured = $3 == "figure"; next }
    !measured || NF != 7 || $2 ~ /^-/ { next }
    !($2 in known) { known[$2]; loads[++count] = $2 }
    { etcd[$2, $3] = $4; metastore[$2, $3] = $5 }
    function pair(load, name, digits) {
      if (!((load, name) in etcd)) return " | |"
      return sprintf(" %.*f | %.*f |", digits, etcd[load, name], digits, metastore[load, name])
    }
    END {
      print "| workload | etcd ops/s | MetaStore ops/s | etcd p99 (ms) | MetaStore p99 (ms) |" \
        " etcd CPU (µs) | MetaStore CPU (µs) | etcd memory (MiB) | MetaStore memory (MiB) |"
      print "|---|---|---|---|---|---|---|---|---|"
      for (i = 1; i <= count; i++) {
        load = loads[i]
        if (!((load, "rate") in etcd)) continue
        print "| " load " |" pair(load, "rate", 0) pair(load, "p99", 1) pair(load, "server_cpu", 1) pair(load, "memory_mib", 0)
      }
    }' "$1"
}

# idle TABLES: prints what an idle member costs, if that was measured.
idle() {
  awk -F ' *[|] *' '
    $2 == "load" { measured = $3 == "figure"; next }
    measured && NF == 7 { name = $3 ($2 ~ /TLS$/ ? "_tls" : ""); etcd[name] = $4; metastore[name] = $5 }
    function row(name, label) {
      if (!(name in etcd)) return
      if (!head++) print "\n| idle member | etcd | MetaStore |\n|---|---|---|"
      printf "| %s | %.1f | %.1f |\n", label, etcd[name], metastore[name]
    }
    END {
      row("idle_cpu_ms", "CPU time in 30 s (ms)")
      row("idle_cpu_ms_tls", "CPU time in 30 s with mutual TLS (ms)")
      row("anonymous_mib", "anonymous memory (MiB)")
      row("resident_mib", "resident memory (MiB)")
      row("connection_kb", "memory per connection with one watch (kB)")
    }' "$1"
}

# waits TABLES: prints how long requests wait for an expensive one, if that was measured.
waits() {
  awk -F ' *[|] *' '
    $2 == "load" { measured = $3 == "figure"; next }
    !measured || $3 !~ /^longest_(put|range|renewal)_ms$/ { next }
    !head++ { print "\n| workload | request | etcd max latency (ms) | MetaStore max latency (ms) |\n|---|---|---|---|" }
    { split($3, name, "_"); printf "| %s | %s | %.0f | %.0f |\n", $2, name[2], $4, $5 }' "$1"
}

# limits TABLES: prints the busiest threads under Kubernetes' transactions and the bytes written, if they were measured.
limits() {
  awk -F ' *[|] *' '
    $2 == "load" { measured = $3 == "figure"; next }
    function row(label) {
      if (!head++) print "\n| workload | cost | etcd | MetaStore |\n|---|---|---|---|"
      printf "| %s | %s | %s | %s |\n", $2, label, $4, $5
    }
    !measured || $5 == "-" { next }
    $2 ~ /one worker$/ && sub(/^thread_cpu, /, "", $3) && $3 != "busiest" { row("CPU of the thread " $3 " (µs)") }
    $3 == "written_at_first" { row("for each byte, in the first minutes") }
    $3 == "written_later" { row("for each byte, afterwards") }' "$1"
}

{
  cat "$here/introduction.md"
  for tables in "$here"/results/load-*.md; do
    name="$(basename "$tables" .md)"
    case "$name" in load-1) title="One member" ;; load-3) title="Three members" ;; *) title="${name#load-} members" ;; esac
    printf '\n## %s\n\n' "$title"
    summary "$tables"
    limits "$tables"
    idle "$tables"
    waits "$tables"
    printf '\n[All values, goals, flags and commits](../benches/load/results/%s.md)\n' "$name"
  done
  printf '\n## A huge store\n\n'
  cat "$root/benches/huge/results.md"
} >"$root/docs/performance.md"
say "wrote docs/performance.md"
