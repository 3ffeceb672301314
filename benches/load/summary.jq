# Prints the main figures of a record in results/ as a table: the median of each, and the range of the runs.
include "figures";

# The figures that describe a workload, by a pattern of its name. The complete results have the other workloads.
def selection: [
  ["^put, 1 client$", "p50"],
  ["^put, 100 clients$", "rate", "server_cpu"],
  ["^put, 100 clients, mutual TLS$", "rate", "p99", "server_cpu", "memory_mib"],
  ["^put, 1 000 clients$", "rate", "p99", "memory_mib"],
  ["^range of one key, linearizable, 100 clients$", "rate", "p99"],
  ["^page ", "rate"],
  ["^Kubernetes' txn", "rate", "server_cpu"],
  ["^lease keepalive", "rate"],
  ["^1 000 watchers on", "p99", "server_cpu"],
  ["^1 M keys", "memory_mib", "restart_ms"],
  ["^puts during", "p99"],
  ["^requests while (1 M|a lease)", "longest_put_ms", "longest_range_ms"],
  ["^no load$", "idle_cpu_ms", "resident_mib"]
];
def caption: {
  rate: "operations a second", p50: "median latency (ms)", p99: "p99 latency (ms)", server_cpu: "CPU time per operation (µs)",
  memory_mib: "peak memory (MiB)", restart_ms: "restart (ms)", longest_put_ms: "longest put (ms)", longest_range_ms: "longest read (ms)",
  idle_cpu_ms: "CPU time in 30 s (ms)", resident_mib: "resident memory (MiB)"
}[.];

to_entries as $loads
| [selection[] as [$pattern] | $loads[] | select(.key | test($pattern)) | . + { $pattern }] as $selected
| "| workload | figure | etcd | MetaStore |",
  "|---|---|---|---|",
  ($selected[] as $load
    | (selection[] | select(.[0] == $load.pattern) | .[1:]) as $figures
    | $figures[] as $figure
    | [$load.value.samples | .etcd, .MetaStore | map(.[$figure]) | with_range]
    | "| \(if $figure == $figures[0] then $load.key else "" end) | \($figure | caption) | \(join(" | ")) |"),
  "",
  ($selected | map(.value)
    | "Runs with each store: \(map(.samples.etcd | length) | unique | map(tostring) | join(" or ")). Commit: \(map(.commit) | unique | join("; ")).")
