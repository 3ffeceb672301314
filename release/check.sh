#!/usr/bin/env bash
# Tests every file of a release: pushes images and charts to a local registry, runs the binaries with the libraries of their images, and
# compares the contents of archives, packages and images. Binaries for another architecture run in qemu, with 64 KiB pages on arm64.
#   RELEASE_PROGRAMS   as for build.sh: test builds need a newer glibc, and do not embed their dependency list
#   RELEASE_PLUGINS    as for build.sh: the release must have the archives for macOS and Windows
#   PGO=0              as for build.sh: the release has no profile
# With --build, the script only installs the packages that it needs for this machine's architecture.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/release/settings.sh"
version="$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")"
etcd_version="$(sed -n 's/^pub const ETCD: &str = "\(.*\)";/\1/p' "$root/server/src/version.rs")"
cache="$METASTORE_CACHE/release"
helm="$METASTORE_CACHE/kubernetes/programs/helm"
PORT=23790
export REGISTRY="127.0.0.1:$((PORT + 2))"
scratch="$(mktemp -d)"
registry='' member=''
# shellcheck disable=SC2086 # empty, or a process ID
trap 'kill $registry $member 2>/dev/null || true; rm -rf "$scratch"' EXIT

main() {
  local missing=() architecture architectures=()
  [ "${*:---build}" = --build ] || die "usage: check.sh [--build]"
  command -v readelf >/dev/null || missing+=(binutils)
  command -v bsdtar >/dev/null || missing+=(libarchive-tools)
  command -v ip >/dev/null || missing+=(iproute2)
  command -v systemd-analyze >/dev/null || missing+=(systemd)
  [ ${#missing[@]} -eq 0 ] || install_packages "the test of a release" "${missing[@]}"
  [ $# -eq 0 ] || return 0
  for architecture in amd64 arm64; do
    [ ! -e "$DIST/metastore-$version-linux-$architecture.tar.gz" ] || architectures+=("$architecture")
  done
  [ ${#architectures[@]} -gt 0 ] || die "there is no release in $DIST; \`make release\` writes one"
  [[ "$(uname -m) ${architectures[*]}" != x86_64*arm64 ]] || command -v qemu-aarch64-static >/dev/null ||
    install_packages "the test of a release for arm64" qemu-user-static

  check_names
  publish
  for architecture in "${architectures[@]}"; do
    unpack "$architecture"
    check_contents "$architecture"
    check_glibc "$architecture"
    check_binaries "$architecture"
    check_etcd_archive "$architecture"
    check_licenses "$architecture"
    check_member "$architecture"
  done
  check_package
  check_settings
  check_unit
  check_charts
  check_sbom
}

check_names() {
  (cd "$DIST" && sha256sum --check --strict --quiet SHA256SUMS) || die "the files in $DIST differ from SHA256SUMS"
  {
    for architecture in "${architectures[@]}"; do
      echo "kubectl-metastore-$version-linux-$architecture.tar.gz"
      echo "metastore-$version-linux-$architecture.tar.gz"
      echo "metastore-$version-etcd-v$etcd_version-linux-$architecture.tar.gz"
      echo "metastore_$version-1_$architecture.deb"
      echo "metastore-$version-1.$(rpm_name "$architecture").rpm"
      if [ -z "${RELEASE_PROGRAMS:-}" ] && has_profile "$(rpm_name "$architecture")"; then
        echo "metastore-$version-linux-$architecture.profdata"
      fi
    done
    [ -z "${RELEASE_PLUGINS:-}" ] || printf "kubectl-metastore-$version-%s.tar.gz\n" "${!PLUGIN_TARGETS[@]}"
    printf '%s\n' SHA256SUMS metastore-operator.yaml "metastore-$version.cdx.json" \
      metastore-{,operator-}"$version"{.tgz,-image.tar}
  } | sort | diff - <(ls "$DIST") || die "these files are missing in $DIST (<), or unknown (>)"
}
rpm_name() { case "$1" in amd64) echo x86_64 ;; arm64) echo aarch64 ;; esac; }

publish() {
  mkdir "$scratch/registry"
  "$cache/crane" registry serve --address "$REGISTRY" --disk "$scratch/registry" >"$scratch/registry.log" 2>&1 &
  registry=$!
  local deadline=$((SECONDS + 120))
  until "$cache/crane" catalog "$REGISTRY" >/dev/null 2>&1; do
    kill -0 "$registry" && [ "$SECONDS" -lt "$deadline" ] || die "the registry did not start: $(cat "$scratch/registry.log")"
    sleep 0.1
  done
  RELEASE_REGISTRY="$REGISTRY" "$root/release/publish.sh" >"$scratch/published" 2>"$scratch/publish.log" ||
    die "publish.sh failed: $(tail -n 5 "$scratch/publish.log")"
  [ "$(wc -l <"$scratch/published")" -eq 4 ] || die "publish.sh did not print four digests: $(cat "$scratch/published")"
}

# unpack ARCHITECTURE: writes the contents of archives, packages and images to $scratch/ARCHITECTURE.
unpack() {
  local files="$scratch/$1" image
  mkdir -p "$files"/{archive,plugin,deb,rpm,metastore,metastore-operator}
  tar --extract --file "$DIST/metastore-$version-linux-$1.tar.gz" --directory "$files/archive" --strip-components=1
  tar --extract --file "$DIST/kubectl-metastore-$version-linux-$1.tar.gz" --directory "$files/plugin"
  bsdtar --extract --to-stdout --file "$DIST/metastore_$version-1_$1.deb" 'data.tar*' | bsdtar --extract --directory "$files/deb" --file -
  bsdtar --extract --file "$DIST/metastore-$version-1.$(rpm_name "$1").rpm" --directory "$files/rpm"
  for image in metastore metastore-operator; do
    "$cache/crane" validate --remote "$REGISTRY/$image:$version" --platform "linux/$1" >&2
    "$cache/crane" export --platform "linux/$1" "$REGISTRY/$image:$version" - | tar --extract --directory "$files/$image"
  done
}

check_contents() {
  local files="$scratch/$1" other shells
  shells="$(find "$files"/metastore{,-operator} -name '*sh' -path '*/bin/*')"
  [ -z "$shells" ] || die "the images for $1 contain a shell: $shells"
  for other in deb/usr/bin rpm/usr/bin metastore/usr/local/bin; do
    cmp "$files/archive/metastore" "$files/$other/metastore" >&2 || die "the $1 binary in $other differs from the archive's"
  done
  readelf --symbols --wide "$files/archive/metastore" | grep metastore_raft >/dev/null ||
    die "the member for $1 has no symbol table, which profiling needs"
  # The packages differ only in the directory for zsh completions.
  diff <(cd "$files/deb" && find . -type f | sed 's,/vendor-completions/,/site-functions/,' | sort) <(cd "$files/rpm" && find . -type f | sort) >&2 ||
    die "the packages for $1 have different files"
  bash -n "$files/deb/usr/share/bash-completion/completions/metastore"
  gzip --test "$files"/deb/usr/share/man/man1/metastore{,-snapshot-restore}.1.gz
}

check_glibc() {
  local binary newest
  [ -z "${RELEASE_PROGRAMS:-}" ] || return 0
  for binary in "$scratch/$1"/{metastore,metastore-operator}/usr/local/bin/metastore* "$scratch/$1/plugin/kubectl-metastore"; do
    newest="$(readelf --version-info "$binary" | grep -o 'GLIBC_[0-9.]*' | sort --unique --version-sort | tail -n 1)"
    [ "$(printf '%s\n' "GLIBC_$GLIBC" "$newest" | sort --version-sort | tail -n 1)" = "GLIBC_$GLIBC" ] ||
      die "$(basename "$binary") for $1 needs $newest"
  done
}

# set_command ARCHITECTURE BINARY [IMAGE]: sets `command` to run a binary with the libraries of an image. Without IMAGE, BINARY is a path.
set_command() {
  local files="$scratch/$1/${3:-metastore}" binary="$2" loader
  command=()
  [ "$1" = "$(debian_name "$(uname -m)")" ] || command=(qemu-aarch64-static -p 65536)
  [ -z "${3:-}" ] || binary="$files/usr/local/bin/$2"
  if readelf --program-headers "$binary" | grep INTERP >/dev/null; then
    loader="$(echo "$files"/lib/*-linux-gnu/ld-linux-*.so.*)"
    command+=("$loader" --library-path "$(dirname "$loader"):$files/usr/lib/$(basename "$(dirname "$loader")")")
  fi
  command+=("$binary")
}

check_binaries() {
  local image binary argument expected output command
  while read -r image binary argument expected; do
    set_command "$1" "$binary" "$image"
    output="$("${command[@]}" "$argument" 2>&1)" || true
    [[ "$output" == *"$expected"* ]] || die "$binary $argument in the image $image for $1 does not print '$expected' but: $output"
  done <<END
metastore etcd --version etcd Version:
metastore etcdutl version etcdutl version:
metastore etcdctl version etcdctl version:
metastore metastore-archive --version metastore-archive $version
metastore metastore-volume --help usage:
metastore-operator metastore-operator --version metastore-operator $version
END
  set_command "$1" "$scratch/$1/plugin/kubectl-metastore"
  "${command[@]}" --version >/dev/null
}

# Installs the archive in etcd's layout as kubespray does, which restarts a member unless `etcd --version` names the expected version.
check_etcd_archive() {
  local files="$scratch/$1" name="etcd-v$etcd_version-linux-$1" binary command
  tar --extract --file "$DIST/metastore-$version-$name.tar.gz" --directory "$files"
  mkdir "$files/kubespray"
  for binary in etcd etcdctl etcdutl; do
    cp --no-dereference "$files/$name/$binary" "$files/kubespray/"
    [ ! -L "$files/kubespray/$binary" ] && cmp "$files"/{kubespray,metastore/usr/local/bin}/"$binary" >&2 ||
      die "$binary in $name is not a file with the content of the image's"
  done
  set_command "$1" "$files/kubespray/etcd"
  [[ "$("${command[@]}" --version)" == "etcd Version: $etcd_version"$'\n'* ]] || die "etcd in $name reports another version"
}

# Each binary comes with the project's licence and with those of its components, of which one serves as a sample.
check_licenses() {
  local directory binary sample documents=usr/share/doc/metastore etcd="etcd-v$etcd_version-linux-$1"
  while read -r directory binary sample; do
    grep -qs 'Apache License' "$scratch/$1/$directory"/{LICENSE,copyright} &&
      grep -qF "$sample" "$scratch/$1/$directory/third-party/$binary.txt" || die "$directory for $1 lacks the licences of $binary"
  done <<END
archive metastore rocksdb/LICENSE.leveldb
plugin kubectl-metastore kube-client
deb/$documents metastore liblz4/lib/LICENSE
$etcd metastore aws-lc/LICENSE
$etcd etcdctl google.golang.org/grpc
metastore/$documents metastore jemalloc/COPYING
metastore/$documents metastore-volume serde_json
metastore/$documents metastore-archive Community Data License Agreement
metastore/$documents etcdctl The Go Authors
metastore-operator/$documents metastore-operator jemalloc/COPYING
END
}

# Starts the member, and stores a key with the etcdctl of its image.
check_member() {
  local command etcdctl endpoint="127.0.0.1:$PORT" peer="http://127.0.0.1:$((PORT + 1))" code=0
  set_command "$1" etcdctl metastore
  etcdctl=("${command[@]}" --endpoints "$endpoint" --dial-timeout=60s --command-timeout=60s)
  set_command "$1" metastore metastore
  "${command[@]}" --data-dir "$scratch/$1.data" --log-outputs "$scratch/$1.log" \
    --listen-client-urls "http://$endpoint" --advertise-client-urls "http://$endpoint" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" &
  member=$!
  "${etcdctl[@]}" put greeting hello >/dev/null && [ "$("${etcdctl[@]}" get --print-value-only greeting)" = hello ] ||
    die "the member for $1 does not work: $(tail -n 5 "$scratch/$1.log")"
  kill "$member"
  wait "$member" || code=$?
  member=''
  # Like etcd, a member re-raises the signal that stopped it.
  [ "$code" -eq 143 ] || die "the member for $1 exited with code $code: $(tail -n 5 "$scratch/$1.log")"
  echo "soak: the member for $1 works"
}

# Installs, upgrades, uses and removes the Debian package in a copy of this system whose changes are discarded.
check_package() {
  local package etcdctl as_root=()
  package="$DIST/metastore_$version-1_$(debian_name "$(uname -m)").deb"
  etcdctl="$scratch/$(debian_name "$(uname -m)")/metastore/usr/local/bin/etcdctl"
  [ "$(id -u)" -eq 0 ] || as_root=(sudo)
  mkdir "$scratch/system"
  "${as_root[@]}" unshare --mount --net --pid --fork bash -euo pipefail -s "$package" "$scratch/system" "$etcdctl" \
    >"$scratch/package.log" 2>&1 <<'END' ||
mount -t tmpfs tmpfs "$2"
mkdir "$2"/{changes,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$2/changes,workdir=$2/work" "$2/root"
mount -t proc proc "$2/root/proc"
mount --rbind /dev "$2/root/dev"
ip link set lo up
cp "$1" "$2/root/metastore.deb"
cp "$3" "$2/root/etcdctl"
chroot "$2/root" bash -euxo pipefail -c '
  dpkg --install metastore.deb
  getent passwd metastore
  metastore --version
  [ "$(stat --format=%a /usr/lib/systemd/system/metastore.service)" = 644 ]
  echo ETCD_NAME=orders >>/etc/default/metastore
  dpkg --install metastore.deb
  grep --quiet orders /etc/default/metastore
  # As the unit does, with its user, directory and settings.
  install --directory --owner=metastore --mode=0700 /var/lib/metastore
  set -a; ETCD_DATA_DIR=/var/lib/metastore; . /etc/default/metastore; set +a
  setpriv --reuid=metastore --regid=metastore --clear-groups metastore &
  /etcdctl --dial-timeout=60s --command-timeout=60s put greeting hello
  [ "$(/etcdctl --command-timeout=60s get --print-value-only greeting)" = hello ]
  dpkg --remove metastore
  [ ! -e /usr/bin/metastore ]'
END
    die "the Debian package cannot be installed, upgraded, used and removed: $(tail -n 5 "$scratch/package.log")"
}

# Each variable in the sample settings must belong to a flag.
check_settings() {
  local command flags variables variable
  set_command "$(debian_name "$(uname -m)")" metastore metastore
  flags="$("${command[@]}" --help)"
  variables="$(grep -o '^#*ETCD_[A-Z_]*' "$root/release/metastore.default")" || die "metastore.default has no variables"
  for variable in $variables; do
    variable="${variable#\#}"
    variable="${variable#ETCD_}"
    grep -qE -- "--$(tr '[:upper:]_' '[:lower:]-' <<<"$variable")([^a-z0-9-]|\$)" <<<"$flags" ||
      die "metastore.default: there is no flag for ETCD_$variable"
  done
}

# systemd must know all settings of the unit. It rates the sandbox from 0 (safest) to 100.
check_unit() {
  local unit="$scratch/metastore.service" warnings
  sed 's,^ExecStart=.*,ExecStart=/bin/true,' "$root/release/metastore.service" >"$unit"
  warnings="$(systemd-analyze verify --recursive-errors=no "$unit" 2>&1)" && [ -z "$warnings" ] ||
    die "systemd rejects metastore.service: $warnings"
  systemd-analyze security --offline=true --threshold=25 --no-pager "$unit" >"$scratch/sandbox" 2>&1 ||
    die "the sandbox of metastore.service is too permissive: $(grep '✗' "$scratch/sandbox")"
}

check_charts() {
  local render=("$helm" template --version "$version" --plain-http)
  "${render[@]}" metastore-operator "oci://$REGISTRY/charts/metastore-operator" --namespace default --skip-tests 2>/dev/null |
    diff - "$DIST/metastore-operator.yaml" >&2 || die "metastore-operator.yaml is not what the chart renders"
  "${render[@]}" orders "oci://$REGISTRY/charts/metastore" >"$scratch/cluster.yaml" 2>/dev/null
  grep -q '^kind: MetaStoreCluster$' "$scratch/cluster.yaml" || die "the chart metastore does not create a cluster"
}

check_sbom() {
  local library libraries=(go.etcd.io/etcd/client/v3)
  [ -n "${RELEASE_PROGRAMS:-}" ] || libraries+=(openraft librocksdb-sys kube)
  for library in "${libraries[@]}"; do
    jq --exit-status --arg name "$library" 'any(.components[]; .name == $name)' "$DIST/metastore-$version.cdx.json" >/dev/null ||
      die "the SBOM does not contain $library"
  done
}

main "$@"
