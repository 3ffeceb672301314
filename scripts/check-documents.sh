#!/usr/bin/env bash
# Checks that each page exists in both languages and in the site, and that all links to files and headings are valid.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
cd "$root"

failed=0
links="$(grep -oH ']([^)]*)' -- *.md docs/*.md docs/*/*.md benches/load/results/*.md)" || die "the links of the pages cannot be read"
fail() { echo "$*" >&2; failed=1; }
diff <(ls docs/en) <(ls docs/zh) >&2 || fail "docs/en and docs/zh have different pages"
for page in docs/en/*.md; do
  [ "$(grep -oE '^##+ ' "$page")" = "$(grep -oE '^##+ ' "${page/en/zh}")" ] || fail "$page: the Chinese page has different sections"
done
for page in docs/*.md docs/{en,performance}/*.md; do
  grep -qxF "${page/\/en\//\/LANGUAGE\/}" scripts/site/contents.txt || fail "$page is not in scripts/site/contents.txt"
done

# Prints the anchors of a page's headings: lower case, dashes instead of spaces, no punctuation.
anchors() { grep '^#' "$1" | sed 's/^#* //; s/[`.,:;()?!、，。：；（）？！]//g; s/ /-/g' | tr '[:upper:]' '[:lower:]'; }

while IFS=: read -r file link; do
  target="${link#](}"; target="${target%)}"
  case "$target" in http://* | https://* | mailto:*) continue ;; esac
  path="${target%%#*}"
  found="$(dirname "$file")/$path"
  [ -n "$path" ] || found="$file"
  if [ ! -e "$found" ]; then fail "$file: $target does not exist"; continue; fi
  case "$target" in
    *.md#* | '#'*) grep -qxF -- "${target#*#}" <<<"$(anchors "$found")" || fail "$file: $target has no such heading" ;;
  esac
done <<<"$links"

# Pages name the registry and the repository literally, so that commands can be copied. These are the published names, even while a
# release for another registry is being built.
RELEASE_REGISTRY=""
. release/settings.sh
names="$(grep -nE 'ghcr\.io/|github\.com/[^/ ]*/metastore' -- *.md docs/*.md docs/*/*.md | grep -vF -e "$REGISTRY" -e "$REPOSITORY")" || true
[ -z "$names" ] || fail "names that differ from release/settings.sh: $names"

# So do the files that describe packages and charts.
addresses="$(git grep -E '^(repository|homepage|home)( =|:)' -- '*Cargo.toml' '*Chart.yaml')" || die "git finds no package that names a repository"
other="$(grep -vF "$REPOSITORY" <<<"$addresses")" || true
[ -z "$other" ] || fail "a repository that differs from release/settings.sh: $other"

# Until these names belong to the project, each page must warn before its first command with them. Remove this check with the warnings.
for page in $(grep -lE "$REGISTRY|$REPOSITORY" -- *.md docs/*.md docs/*/*.md); do
  grep -m 1 -E "$REGISTRY|$REPOSITORY|published yet|尚未发布" "$page" | grep -qE 'published yet|尚未发布' ||
    fail "$page: names the registry or the repository without saying first that no version is published yet"
done
[ "$failed" -eq 0 ] && echo "all pages exist in both languages, and all links are valid"
exit "$failed"
