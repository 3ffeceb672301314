def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
def rounded: if . < 10 then . * 100 | round / 100 elif . < 100 then . * 10 | round / 10 else round end;
def with_range: "\(median | rounded)" + if length > 1 then " (\(min | rounded)–\(max | rounded))" else "" end;
def values($figure): [.samples.etcd, .samples.MetaStore | map(.[$figure]) | median];
def row($figure; $text):
  [.samples.etcd, .samples.MetaStore | map(.[$figure]) | with_range] as $cells
  | values($figure) | "| \($text) | \($cells | join(" | ")) | \(if .[0] > 0 then .[1] / .[0] * 100 | round / 100 else "" end) |";
def labels($language):
  (.samples.etcd | length) as $runs
  | {
    en: {
      load: "\(.nodes) nodes, \(.pods) pods; \(if $runs == 1 then "one run" else "medians of \($runs) runs" end)",
      cpu_s: "CPU time of the store, in s", memory_mib: "peak memory of the store, in MiB",
      list_p99_ms: "p99 of lists, in ms", write_p99_ms: "p99 of writes, in ms",
      create_s: "time until all pods run, in s", data_mib: "files of the store at the end, in MiB"
    },
    zh: {
      load: "\(.nodes) 个节点，\(.pods) 个 Pod；\(if $runs == 1 then "一次运行" else "\($runs) 次运行的中位数" end)",
      cpu_s: "存储的 CPU 时间（秒）", memory_mib: "存储的峰值内存（MiB）", data_mib: "结束时存储的文件（MiB）"
    }
  }[$language];
