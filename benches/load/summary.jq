# Prints the main figures of a record in results/ as a table: the median of each, and the range of the runs.
# $figures is the content of figures.json, whose summary selects the workloads and their figures.
include "figures";

def caption: {
  rate: "operations a second", p50: "median latency (ms)", p99: "p99 latency (ms)", server_cpu: "CPU time per operation (µs)",
  memory_mib: "peak memory (MiB)", restart_ms: "restart (ms)", longest_put_ms: "longest put (ms)", longest_range_ms: "longest read (ms)",
  idle_cpu_ms: "CPU time in 30 s (ms)", resident_mib: "resident memory (MiB)",
  first_list_s: "first list after a start, in pages of 10,000 (s)", list_s: "the same list again (s)", list_cpu_s: "its CPU time (s)",
  small_pages_s: "list in pages of 500 (s)", stream_s: "list as a stream (s)", older_list_s: "list at an older revision (s)",
  older_stream_s: "stream at an older revision (s)", gets_cpu_s: "CPU time of 50,000 gets (s)",
  updates_s: "50,000 updates with a watcher (s)", watch_s: "a watch catches up with them (s)", compaction_s: "their compaction (s)",
  hash_s: "`HashKV` (s)", snapshot_s: "snapshot (s)", restore_s: "restore (s)", new_member_s: "a new member gets the data (s)",
  apiserver_ready_s: "until `/readyz` succeeds (s)", apiserver_cached_s: "until it has cached them (s)",
  apiserver_cached_cpu_s: "the store's CPU time until then (s)"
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
    | "Runs with each store: \(map(.samples.etcd | length) | [min, max] | unique | map(tostring) | join(" to ")). Commit: \(map(.commit) | unique | join("; ")).")
