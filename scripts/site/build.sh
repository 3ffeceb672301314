#!/usr/bin/env bash
# Builds the manual as a site in target/site: one mdBook per language. The pages stay readable in the repository, so the
# books are built from copies with rewritten links.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../environment.sh"
. "$root/scripts/conda.sh"
. "$root/release/settings.sh"
cd "$root"

# search.js depends on how this version searches.
MDBOOK=0.5.2
site="$root/target/site"

if has_conda; then
  cache="$METASTORE_CACHE/site"
  mkdir -p "$cache"
  install_conda mdbook "$MDBOOK" mdbook
  PATH="$cache:$PATH"
fi
[ "$(mdbook --version 2>/dev/null)" = "mdbook v$MDBOOK" ] ||
  die "the site needs mdBook $MDBOOK: put it into PATH, or install micromamba, which takes it from conda-forge"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

# add_page PAGE PREFIX: copies the page into $book, and prints its line of the sidebar. The search finds it if $is_searched.
add_page() {
  local path links=(awk -f "$here/links.awk" -v page="$1" -v language="$language" -v repository="$REPOSITORY")
  path="$("${links[@]}" -v only_path=1)"
  [ ! -e "$book/src/$path" ] || die "$1 and another page would both be $path in the site"
  mkdir -p "$(dirname "$book/src/$path")"
  "${links[@]}" "$1" | awk -f "$here/tables.awk" -v page="$1" >"$book/src/$path"
  [ "$is_searched" = true ] || echo "search.chapter.\"$path\".enable = false" >>"$book/book.toml"
  echo "$2[$(sed -n '1s/^# //p' "$1")]($path)"
}

# add_pages: adds all pages of $language, and prints the sidebar.
add_pages() {
  local line is_searched=true
  if [ "$language" = en ]; then add_page README.md ""; else add_page README.zh.md ""; fi
  while read -r line; do
    case "$line" in
      =*) is_searched=true ;;
      -*) is_searched=false ;;
    esac
    case "$language:$line" in
      *:\#* | *:) ;;
      en:[=-]*) line="${line%% |*}"; printf '\n#%s\n\n' "${line#?}" ;;
      zh:[=-]*) printf '\n#%s\n\n' "${line#*|}" ;;
      *) add_page "${line/LANGUAGE/$language}" "- " ;;
    esac
  done <"$here/contents.txt"
  for line in docs/decisions/[0-9]*.md; do add_page "$line" "  - "; done
}

rm -rf "$site"
for language in en zh; do
  book="$scratch/$language"
  mkdir -p "$book/src"
  cp "$here/book.toml" "$here/search.js" "$here/style.css" "$book/"
  cp -r docs/images "$book/src/"
  add_pages >"$book/src/SUMMARY.md"
  MDBOOK_LOG=warn MDBOOK_BOOK__LANGUAGE="$language" MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL="$REPOSITORY" \
    mdbook build "$book" --dest-dir "$site/$language"
done
cp "$here/index.html" "$site/"
echo "$site/index.html"
