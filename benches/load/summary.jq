# Prints the main figures of a record in results/ as a table: the median of each, and the range of the runs.
# $figures is the content of figures.json, whose summary selects the workloads and their figures.
include "figures";

def caption: {
  rate: "operations a second", p50: "median latency (ms)", p99: "p99 latency (ms)", server_cpu: "CPU time per operation (µs)",
  memory_mib: "peak memory (MiB)", restart_ms: "restart (ms)", longest_put_ms: "longest put (ms)", longest_range_ms: "longest read (ms)",
  idle_cpu_ms: "CPU time in 30 s (ms)", resident_mib: "resident memory (MiB)"
}[.];

. as $record
| [$figures[0].summary | to_entries[] | select($record[.key]) | { key, names: .value, value: $record[.key] }] as $selected
| "| workload | figure | etcd | MetaStore |",
  "|---|---|---|---|",
  ($selected[] as $load
    | $load.names[] as $figure
    | [$load.value.samples | .etcd, .MetaStore | map(.[$figure]) | with_range]
    | "| \(if $figure == $load.names[0] then $load.key else "" end) | \($figure | caption) | \(join(" | ")) |"),
  "",
  ($selected | map(.value)
    | "Runs with each store: \(map(.samples.etcd | length) | unique | map(tostring) | join(" or ")). Commit: \(map(.commit) | unique | join("; ")).")
