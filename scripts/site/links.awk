# Prints a page with links that work in the book of `language`. `page` is its path in the repository. Links to files that are not in the
# site lead to `repository`. With only_path=1, prints the path of the page in the book instead.

# Returns the path in the book, or "" if no book has the file.
function book_path(path) {
  if (path ~ /^README(\.zh)?\.md$/) return "index.md"
  if (path ~ /^[A-Z]+\.md$/) return tolower(path)
  if (!sub(/^docs\/(en\/|zh\/)?/, "", path)) return ""
  sub(/README\.md$/, "index.md", path)
  return path
}

# Pages that exist only in English are in both books.
function book_of(path) {
  if (path == "README.md" || path ~ /^docs\/en\//) return "en"
  if (path == "README.zh.md" || path ~ /^docs\/zh\//) return "zh"
  return language
}

function rewrite(link,    anchor, path, target, up) {
  if (link ~ /^(#|[a-z]+:)/) return link
  if (match(link, /#.*/)) { anchor = substr(link, RSTART); link = substr(link, 1, RSTART - 1) }
  path = page
  sub(/[^\/]*$/, "", path)
  while (sub(/^\.\.\//, "", link)) sub(/[^\/]*\/$/, "", path)
  path = path link
  target = book_path(path)
  if (target == "") return repository "/blob/HEAD/" path anchor
  up = book_path(page)
  sub(/[^\/]*$/, "", up)
  gsub(/[^\/]+/, "..", up)
  return up (book_of(path) == language ? "" : "../" book_of(path) "/") target anchor
}

BEGIN { if (only_path) { print book_path(page); exit } }
/^ *```/ { is_code = !is_code }
{
  rest = $0
  while (!is_code && match(rest, /\]\([^)]*\)/)) {
    before = substr(rest, 1, RSTART + 1); link = substr(rest, RSTART + 2, RLENGTH - 3); rest = substr(rest, RSTART + RLENGTH - 1)
    printf "%s%s", before, rewrite(link)
  }
  print rest
}
