include "figures";

def phase($name):
  values($name + "_s") + values($name + "_cpu_s") | map(rounded) | "| \($name) | \(join(" | ")) |";

"",
"| phase | time in s, etcd | MetaStore | CPU time of the store in s, etcd | MetaStore |",
"|---|---|---|---|---|",
(("create", "update", "drain", "idle", "delete") as $name | phase($name)),
"",
"| runs with each store | machine | MetaStore | etcd | date |",
"|---|---|---|---|---|",
"| \(.samples.etcd | length) | \(.machine) | commit \(.commit) | \(.etcd_version) | \(.date) |",
"",
"Flags of both beside names, addresses and directories: `\(.flags)`."
