# Prints the figures of the chart in one line, for readers who do not see it.
include "figures";

labels($language) as $labels
| [$ARGS.positional[] as $figure | values($figure) | map(rounded) | "\($labels[$figure]): etcd \(.[0]), MetaStore \(.[1])"]
| join("; ")
