# Sourced, after environment.sh and go.sh. Writes archives and images whose bytes depend only on their contents.
# shellcheck disable=SC2154 # environment.sh sets root

# archive FILE DIRECTORY: writes the contents of the directory to a tar file, which is compressed if its name ends with gz.
archive() {
  local names compression=()
  mapfile -t names < <(ls "$2")
  if [[ "$1" == *gz ]]; then compression=(--use-compress-program="gzip --no-name -${GZIP_LEVEL:-9}"); fi
  mkdir -p "$(dirname "$1")"
  tar --create --file "$1" --directory "$2" --sort=name --mtime="@${SOURCE_DATE_EPOCH:-0}" --owner=0 --group=0 --numeric-owner \
    --format=ustar "${compression[@]}" -- "${names[@]}"
}

# write_image FILE NAME:TAG CONFIG ARCHITECTURE=LAYER...: writes an image to an OCI archive. tools/image explains the arguments.
write_image() (
  file="$1"; shift
  cache="$METASTORE_CACHE/release"
  mkdir -p "$cache"
  build_go "$root/release/tools" image ./image "-s -w"
  layout="$(mktemp -d)"
  trap 'rm -rf "$layout"' EXIT
  "$cache/image" "$layout" "$@"
  chmod -R a+rX,go-w "$layout"
  archive "$file" "$layout"
)
