# Sourced, after environment.sh and go.sh. Installs binaries from conda-forge if micromamba is available, which saves compiling
# them. METASTORE_CONDA=0 compiles them anyway.
# shellcheck disable=SC2154 # environment.sh sets root

has_conda() { [ "${METASTORE_CONDA:-1}" != 0 ] && command -v micromamba >/dev/null; }

# install_conda PACKAGE VERSION BINARY...: installs the package, unless it is installed, and links its binaries into $cache.
install_conda() (
  prefix="$METASTORE_CACHE/conda/$1-$2"
  mkdir -p "$METASTORE_CACHE/conda"
  # If two scripts need a package at the same time, the second waits and reuses the first one's installation.
  exec 8>"$prefix.lock"
  if command -v flock >/dev/null 2>&1; then flock 8; fi
  if [ ! -e "$prefix/.complete" ]; then
    say "installing $1 $2 from conda-forge"
    rm -rf "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$1==$2" >&2 ||
      die "micromamba could not install $1 $2; set METASTORE_CONDA=0 to do without it"
    touch "$prefix/.complete"
  fi
  for binary in "${@:3}"; do
    [ -x "$prefix/bin/$binary" ] || die "$1 $2 of conda-forge does not contain $binary"
    # Otherwise build_go would mistake the link for its own output.
    rm -f "$cache/.$binary.stamp"
    ln -sfn "$prefix/bin/$binary" "$cache/$binary"
  done
)

# module_version DIRECTORY MODULE: prints the version of a module in DIRECTORY/go.mod, without the leading v.
module_version() {
  awk -v module="$2" '{ sub(/^require /, "") } $1 == module && $2 ~ /^v/ { print substr($2, 2); found = 1 } END { exit !found }' "$1/go.mod" ||
    die "$1/go.mod does not require $2"
}

# install_or_build CONDA-PACKAGE DIRECTORY MODULE NAME: provides $cache/NAME, the package cmd/NAME of a module, in the version of
# DIRECTORY/go.mod.
install_or_build() {
  local version
  version="$(module_version "$2" "$3")"
  if has_conda; then install_conda "$1" "$version" "$4"; else build_go "$2" "$4" "$3/cmd/$4" "-s -w"; fi
}

# install_helm: sets `helm` to the binary that tests, renders and packages the charts.
install_helm() {
  local cache="$METASTORE_CACHE/kubernetes/programs"
  mkdir -p "$cache"
  install_or_build kubernetes-helm "$root/tests/kubernetes/lab/helm" helm.sh/helm/v4 helm
  # shellcheck disable=SC2034 # for the caller
  helm="$cache/helm"
}

# install_crane: provides $cache/crane, a registry and its client.
install_crane() { install_or_build crane "$root/release/tools" github.com/google/go-containerregistry crane; }
