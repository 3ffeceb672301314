#!/usr/bin/env bash
# Writes a release of the last commit to dist/, without Docker: archives, Debian and RPM packages, images, charts, a list of all
# components (SBOM) and checksums. The build is reproducible from the same profile (profile.sh), as long as the Debian
# packages (base.sh) do not change.
#   RELEASE_TARGETS    the architectures, by default "x86_64 aarch64". Must include the host's
#   RELEASE_DIST       an empty output directory to use instead of dist/
#   RELEASE_PROFILE    the published profile of this commit, with which the member for x86-64 is optimised instead of a new one.
#                      Must be outside the output directory
#   PGO=0              compiles that member without a profile, which saves the training and one build
#   RELEASE_PROGRAMS   for tests: a directory of prebuilt host binaries to package instead of compiling. It may
#                      contain etcdctl
#   RELEASE_BASE       a directory that base.sh has written for these binaries, so that no network is needed
#   RELEASE_PLUGINS    a directory with the kubectl plugin for macOS and Windows, in a subdirectory for each Rust target
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/release/settings.sh"
. "$root/release/archive.sh"
. "$root/release/cache.sh"
cd "$root"
cache="$METASTORE_CACHE/release"
helm="$METASTORE_CACHE/kubernetes/programs/helm"
read -ra targets <<<"${RELEASE_TARGETS:-x86_64 aarch64}"
VERSION="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)"
etcd_version="$(sed -n 's/^pub const ETCD: &str = "\(.*\)";/\1/p' server/src/version.rs)"
commit="$(git rev-parse HEAD)" || die "a release needs the Git repository, for its last commit"
SOURCE_DATE_EPOCH="$(git log -1 --format=%ct "$commit")"
export VERSION SOURCE_DATE_EPOCH REPOSITORY RELEASE_COMMIT="$commit"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
umask 022

main() {
  [[ " ${targets[*]} " == *" $(uname -m) "* ]] || die "RELEASE_TARGETS needs $(uname -m): its binary writes the shell completions and the man pages"
  [[ "${RELEASE_PROFILE:-}" != "$DIST"/* ]] || die "RELEASE_PROFILE is in $DIST, which must be emptied for the release; copy it elsewhere"
  if [ -z "${RELEASE_PROGRAMS:-}" ]; then
    check_build_paths
    lock_cache
  fi
  check_head
  if [ -z "${RELEASE_DIST:-}" ]; then rm -rf "$DIST"; fi
  mkdir -p "$DIST"
  [ -z "$(ls -A "$DIST")" ] || die "RELEASE_DIST is not an empty directory: $DIST"
  [ -n "${RELEASE_PROGRAMS:-}" ] || git diff --quiet HEAD || say "uncommitted changes are not compiled, but those of charts and package files are included"
  local target
  for target in "${targets[@]}"; do debian_name "$target" >/dev/null; done
  if [ -n "${RELEASE_PROGRAMS:-}" ]; then targets=("$(uname -m)") GZIP_LEVEL=1; fi
  # Install the tools first, so that a failure is reported before the long compilation.
  release/install-tools.sh
  [ -z "${RELEASE_PLUGINS:-}" ] || write_other_plugins
  for target in "${targets[@]}"; do
    collect_binaries "$target"
    check_head
  done
  write_completions
  "$scratch/$(uname -m)/metastore" help --man-pages "$scratch/man"
  gzip --best --no-name "$scratch"/man/*.1
  for target in "${targets[@]}"; do write_packages "$target"; done
  for target in "${targets[@]}"; do write_etcd_archive "$target"; done
  write_images
  write_charts
  write_sbom
  check_head
  (cd "$DIST" && sha256sum -- * >"$scratch/SHA256SUMS" && mv "$scratch/SHA256SUMS" .)
  say "the release $VERSION is in $DIST"
}

# check_head: fails if HEAD has moved. The binaries are compiled from $commit, but charts, licences and other files are read from the
# work tree. Prebuilt binaries belong to no commit.
check_head() {
  [ -z "${RELEASE_PROGRAMS:-}" ] || return 0
  [ "$(git rev-parse HEAD)" = "$commit" ] || die "HEAD has moved from ${commit:0:12} during the build; the release would mix two commits"
}

# collect_binaries TARGET: copies the binaries of an architecture to $scratch/TARGET, and writes their licences.
collect_binaries() {
  local binaries binary
  binaries="${RELEASE_PROGRAMS:-$(release/programs.sh "$1")}"
  mkdir -p "$scratch/$1" "$scratch/licenses/$1"
  GOARCH="$(debian_name "$1")" release/licenses.sh etcdctl >"$scratch/licenses/$1/etcdctl.txt"
  for binary in metastore metastore-volume metastore-archive metastore-operator kubectl-metastore; do
    cp "$binaries/$binary" "$scratch/$1/"
    release/licenses.sh "$binary" "$1-unknown-linux-gnu" >"$scratch/licenses/$1/$binary.txt"
    # Test builds are large, because they contain debug information.
    if [ -n "${RELEASE_PROGRAMS:-}" ]; then strip --strip-debug "$scratch/$1/$binary"; fi
  done
  if [ -f "$binaries/$MEMBER_PROFILE" ]; then
    install --mode=644 "$binaries/$MEMBER_PROFILE" "$DIST/metastore-$VERSION-linux-$(debian_name "$1").profdata"
  fi
  if [ -x "$binaries/etcdctl" ]; then cp "$binaries/etcdctl" "$scratch/$1/"; return; fi
  cache="$scratch/$1" GOARCH="$(debian_name "$1")" build_go "$root/tests/reference/etcd" etcdctl go.etcd.io/etcd/etcdctl/v3 "-s -w"
}

# copy_licenses TARGET DIRECTORY BINARY...: adds the project's licence and those of the binaries' components to a directory.
copy_licenses() {
  local binary
  install -D --mode=644 --target-directory="$2" LICENSE
  for binary in "${@:3}"; do install -D --mode=644 --target-directory="$2/third-party" "$scratch/licenses/$1/$binary.txt"; done
}

write_completions() {
  mkdir "$scratch/completions"
  completion() { "$scratch/$(uname -m)/metastore" completion "$1" >"$scratch/completions/$2"; }
  completion bash metastore.bash
  completion zsh _metastore
  completion fish metastore.fish
}

# write_packages TARGET: writes an archive and packages of the member, and an archive of the kubectl plugin.
write_packages() {
  local architecture name files format
  architecture="$(debian_name "$1")"
  name="$VERSION-linux-$architecture"
  files="$scratch/archives/$1/metastore-$name"
  mkdir -p "$files"
  cp -r "$scratch/$1/metastore" "$scratch/completions" "$scratch/man" release/metastore.{service,default,sysusers} "$files/"
  copy_licenses "$1" "$files" metastore
  archive "$DIST/metastore-$name.tar.gz" "$scratch/archives/$1"
  for format in deb rpm; do
    ARCHITECTURE="$architecture" FILES="$files" "$cache/nfpm" package --config release/nfpm.yaml --packager "$format" --target "$DIST/" >&2
  done
  files="$scratch/plugins/$1"
  mkdir -p "$files"
  cp "$scratch/$1/kubectl-metastore" "$files/"
  copy_licenses "$1" "$files" kubectl-metastore
  archive "$DIST/kubectl-metastore-$name.tar.gz" "$files"
}

# write_other_plugins: writes the archives of the kubectl plugin for macOS and Windows.
write_other_plugins() {
  local name target
  for name in "${!PLUGIN_TARGETS[@]}"; do
    target="${PLUGIN_TARGETS[$name]}"
    install -D --target-directory="$scratch/plugins/$name" "$RELEASE_PLUGINS/$target"/kubectl-metastore*
    mkdir -p "$scratch/licenses/$name"
    release/licenses.sh kubectl-metastore "$target" >"$scratch/licenses/$name/kubectl-metastore.txt"
    copy_licenses "$name" "$scratch/plugins/$name" kubectl-metastore
    archive "$DIST/kubectl-metastore-$VERSION-$name.tar.gz" "$scratch/plugins/$name"
  done
}

# write_etcd_archive TARGET: writes an archive with the paths of etcd's own, from which kubespray copies three binaries.
write_etcd_archive() {
  local name files
  name="etcd-v$etcd_version-linux-$(debian_name "$1")"
  files="$scratch/etcd/$1/$name"
  mkdir -p "$files"
  cp "$scratch/$1/metastore" "$files/etcd"
  # A hard link is unpacked as a file, which can be copied alone.
  ln "$files/etcd" "$files/etcdutl"
  cp "$scratch/$1/etcdctl" "$files/"
  copy_licenses "$1" "$files" metastore etcdctl
  archive "$DIST/metastore-$VERSION-$name.tar.gz" "$scratch/etcd/$1"
}

# write_images: writes the images of the member and of the operator, each for all architectures.
write_images() {
  local target architecture layer member=() operator=()
  for target in "${targets[@]}"; do
    architecture="$(debian_name "$target")"
    if [ -n "${RELEASE_PROGRAMS:-}" ] && [ -n "${RELEASE_BASE:-}" ]; then
      mkdir "$scratch/$architecture"
      cp -a "$RELEASE_BASE" "$scratch/$architecture/base"
    else
      release/base.sh "$target" "$scratch/$architecture/base" ${RELEASE_PROGRAMS:+"${TEST_LIBRARIES[@]}"}
    fi
    install -D --target-directory="$scratch/$architecture/member/usr/local/bin" \
      "$scratch/$target"/{metastore,metastore-volume,metastore-archive,etcdctl}
    # Manifests, probes and runbooks for etcd call the member and its tool by these names.
    ln -s metastore "$scratch/$architecture/member/usr/local/bin/etcd"
    ln -s metastore "$scratch/$architecture/member/usr/local/bin/etcdutl"
    mkdir -p "$scratch/$architecture/member/var/lib/etcd"
    install -D --target-directory="$scratch/$architecture/operator/usr/local/bin" "$scratch/$target/metastore-operator"
    copy_licenses "$target" "$scratch/$architecture/member/usr/share/doc/metastore" metastore{,-volume,-archive} etcdctl
    copy_licenses "$target" "$scratch/$architecture/operator/usr/share/doc/metastore" metastore-operator
    for layer in base member operator; do
      archive "$scratch/$architecture/$layer.tar.gz" "$scratch/$architecture/$layer"
    done
    member+=("$architecture=$scratch/$architecture/base.tar.gz" "$architecture=$scratch/$architecture/member.tar.gz")
    operator+=("$architecture=$scratch/$architecture/base.tar.gz" "$architecture=$scratch/$architecture/operator.tar.gz")
  done
  # Like etcd's image, the member image has a default command but no entry point, keeps data in /var/lib/etcd, and has no user:
  # the keys that kubeadm creates for etcd are readable only by root. The operator runs members as user 65532.
  write_image "$DIST/metastore-$VERSION-image.tar" "$REGISTRY/metastore:$VERSION" \
    "$(image_config '"Cmd": ["metastore"], "WorkingDir": "/var/lib/etcd", "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}}')" "${member[@]}"
  write_image "$DIST/metastore-operator-$VERSION-image.tar" "$REGISTRY/metastore-operator:$VERSION" \
    "$(image_config '"Entrypoint": ["metastore-operator"], "User": "65532"')" "${operator[@]}"
}

# image_config PROPERTIES: adds what both images have in common.
image_config() {
  local label=org.opencontainers.image
  echo "{$1, \"Env\": [\"PATH=/usr/local/bin:/usr/bin:/bin\"], \"Labels\": {\"$label.source\": \"$REPOSITORY\",
    \"$label.version\": \"$VERSION\", \"$label.revision\": \"$commit\", \"$label.licenses\": \"Apache-2.0\"}}"
}

# write_charts: packs the charts with the names of the published images, and renders the operator's for installations without Helm.
write_charts() {
  local image
  cp -r charts "$scratch/charts"
  sed -i "s,^memberImage: metastore$,memberImage: $REGISTRY/metastore,; s,^  repository: metastore-operator$,  repository: $REGISTRY/metastore-operator," \
    "$scratch"/charts/*/values.yaml
  find "$scratch/charts" -exec touch --date="@$SOURCE_DATE_EPOCH" {} +
  "$helm" package --destination "$DIST" --version "$VERSION" --app-version "$VERSION" "$scratch"/charts/* >&2
  "$helm" template metastore-operator "$DIST/metastore-operator-$VERSION.tgz" --namespace default --skip-tests >"$DIST/metastore-operator.yaml"
  for image in "image: $REGISTRY/metastore-operator:$VERSION" "--member-image=$REGISTRY/metastore"; do
    grep -q -- "$image\$" "$DIST/metastore-operator.yaml" || die "the operator's chart does not contain: $image"
  done
}

# write_sbom: lists the libraries in the host architecture's binaries, in CycloneDX format. jq removes what
# differs between two runs of syft: a random number, the time, the scanned directory, and the version in other builds of syft.
write_sbom() {
  SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none "$cache/syft" scan --quiet "dir:$scratch/$(uname -m)" \
    --source-name metastore --source-version "$VERSION" --output cyclonedx-json |
    jq --arg time "$(date --utc --date="@$SOURCE_DATE_EPOCH" +%FT%TZ)" --arg syft "$SYFT" \
      'del(.serialNumber) | .metadata.timestamp = $time | .metadata.component["bom-ref"] = "metastore" |
        .metadata.tools.components[].version = $syft' >"$DIST/metastore-$VERSION.cdx.json"
}

main
