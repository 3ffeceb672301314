include "figures";

(.samples.etcd | length) as $runs
| {
  en: {
    head: "| \(.nodes) nodes, \(.pods) pods; medians of \($runs) runs | etcd \(.etcd_version) | MetaStore | ratio |",
    cpu_s: "CPU time of the store, in s", memory_mib: "peak memory of the store, in MiB",
    list_p99_ms: "p99 of lists, in ms", write_p99_ms: "p99 of writes, in ms",
    create_s: "time until all pods run, in s", data_mib: "files of the store at the end, in MiB"
  },
  zh: {
    head: "| \(.nodes) 个节点，\(.pods) 个 Pod；\($runs) 次运行的中位数 | etcd \(.etcd_version) | MetaStore | 比值 |",
    cpu_s: "存储的 CPU 时间（秒）", memory_mib: "存储的峰值内存（MiB）",
    list_p99_ms: "列表的 p99（毫秒）", write_p99_ms: "写入的 p99（毫秒）",
    create_s: "全部 Pod 运行所需的时间（秒）", data_mib: "结束时存储的文件（MiB）"
  }
}[$language] as $texts
| $texts.head,
  "|---|---|---|---|",
  ($ARGS.positional[] as $figure | row($figure; $texts[$figure]))
