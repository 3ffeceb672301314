include "figures";

labels($language) as $labels
| "| \($labels.load) | etcd \(.etcd_version) | MetaStore | ratio |",
  "|---|---|---|---|",
  ($ARGS.positional[] as $figure | row($figure; $labels[$figure]))
