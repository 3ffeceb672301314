#!/usr/bin/env bash
# Pushes the images and charts of dist/ to the registry of settings.sh, with the password that `docker login` has stored. Prints a line
# for each, in the format of SHA256SUMS: the digest and the name, for signatures.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
. "$root/release/settings.sh"
cache="$METASTORE_CACHE/release"
mkdir -p "$cache"
install_crane
install_helm
version="$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")"
[ -e "$DIST/SHA256SUMS" ] || die "there is no release in $DIST; run \`make release\` first"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
# A registry for tests has no certificate.
case "$REGISTRY" in 127.* | localhost*) options=(--plain-http) ;; *) options=() ;; esac

# print_digest NAME: prints the line of what was pushed under this name.
print_digest() {
  local digest
  digest="$("$cache/crane" digest "$1:$version")"
  echo "${digest#sha256:}  $1"
}

for image in metastore metastore-operator; do
  mkdir "$scratch/$image"
  tar --extract --file "$DIST/$image-$version-image.tar" --directory "$scratch/$image"
  "$cache/crane" push "$scratch/$image" "$REGISTRY/$image:$version" >&2
  print_digest "$REGISTRY/$image"
done
for chart in metastore metastore-operator; do
  "$helm" push "${options[@]}" "$DIST/$chart-$version.tgz" "oci://$REGISTRY/charts" >&2
  print_digest "$REGISTRY/charts/$chart"
done
