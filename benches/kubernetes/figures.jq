def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
def rounded: if . < 10 then . * 100 | round / 100 elif . < 100 then . * 10 | round / 10 else round end;
def values($figure): [.samples.etcd, .samples.MetaStore | map(.[$figure]) | median];
def row($figure; $text):
  values($figure) | "| \($text) | \(.[0] | rounded) | \(.[1] | rounded) | \(if .[0] > 0 then .[1] / .[0] * 100 | round / 100 else "" end) |";
