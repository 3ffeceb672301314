# Prints a page with each table inside an element that tells style.css the kind of the table and the titles of its columns. A phone
# shows these titles in each row, and CSS cannot read them from the table. `page` is the page's path in the repository.

# Returns "names" for a table of fields, metrics or flags with their descriptions, and otherwise "grid".
function kind(header) {
  if (page ~ /\/(commands|metrics|reference)\.md$/) return "names"
  if (header ~ /^\| (metric \| labels|指标 \| 标签|flag \| default|参数 \| 默认值) \| (meaning|含义) \|/) return "names"
  return "grid"
}

function open_table(header,    count, titles, i, style) {
  # A title is plain text in an attribute: no link targets, no markup and no quotes.
  gsub(/\]\([^)]*\)|[][`*"'\\]/, "", header)
  count = split(header, titles, / *\| */)
  for (i = 2; i < count; i++) {
    if (titles[i] != "") style = style sprintf("--column-%d: '%s: ';", i - 1, titles[i])
  }
  indentation = substr(header, 1, index(header, "|") - 1)
  printf "%s<div class=\"table %s\" style=\"%s\">\n\n", indentation, kind(header), style
}

function close_table() { printf "\n%s</div>\n\n", indentation }

/^ *```/ { is_code = !is_code }
{
  is_row = !is_code && /^ *\|/
  if (is_row && !was_row) open_table($0)
  if (!is_row && was_row) close_table()
  was_row = is_row
  print
}
END { if (was_row) close_table() }
