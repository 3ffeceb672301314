# Prints an SVG with two bars for each figure. Each figure has its own scale, which begins at zero.
include "figures";

def bar($y; $name; $value; $largest; $colour):
  (if $largest > 0 then $value / $largest * 380 | round else 0 end) as $width
  | "<text x=\"340\" y=\"\($y + 14)\" text-anchor=\"end\">\($name)</text>",
    "<rect x=\"348\" y=\"\($y)\" width=\"\($width)\" height=\"18\" fill=\"\($colour)\"/>",
    "<text x=\"\(354 + $width)\" y=\"\($y + 14)\">\($value | rounded)</text>";

labels($language) as $labels
| ($ARGS.positional | length) as $count
| (46 + 56 * $count) as $height
| "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"780\" height=\"\($height)\" viewBox=\"0 0 780 \($height)\""
    + " font-family=\"sans-serif\" font-size=\"13\" fill=\"#1f2328\">",
  "<rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"white\"/>",
  "<text x=\"14\" y=\"26\" font-size=\"14\" font-weight=\"bold\">Kubernetes: \($labels.load)</text>",
  (range($count) as $row
    | $ARGS.positional[$row] as $figure | values($figure) as $values | (44 + 56 * $row) as $y
    | "<text x=\"14\" y=\"\($y + 25)\">\($labels[$figure])</text>",
      bar($y; "etcd \(.etcd_version)"; $values[0]; $values | max; "#a8b1bb"),
      bar($y + 21; "MetaStore"; $values[1]; $values | max; "#2563c9")),
  "</svg>"
