#!/usr/bin/env bash
# Builds kube-apiserver and kubectl of one Kubernetes minor version from the modules pinned in v<version>/go.mod:
#   tests/apiserver/build.sh 1.37
# The binaries are stored in ${METASTORE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/metastore}/kubernetes/<version>/, and rebuilt only if
# go.mod, go.sum or the flags change. Prints this directory. The first build takes about eight CPU minutes.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
. "$here/../../scripts/environment.sh"
. "$here/../../scripts/go.sh"
minor=${1:?usage: build.sh 1.34|1.37|1.38}
modules="$here/v$minor"
[ -f "$modules/go.mod" ] || die "there is no $modules/go.mod"
cache="$METASTORE_CACHE/kubernetes/$minor"
mkdir -p "$cache"

# If two test runs start at the same time, the second one waits and uses the binaries of the first.
exec 9>"$cache/.lock"
if command -v flock >/dev/null 2>&1; then flock 9; fi

version=$(sed -n 's/^\(require\)\{0,1\}[ \t]*k8s.io\/kubernetes \(v[0-9][-0-9a-z.]*\)$/\2/p' "$modules/go.mod" | head -n 1)
[ -n "$version" ] || die "$modules/go.mod requires no k8s.io/kubernetes"
flags="$(kubernetes_flags "$version")"
hash=$({ cat "$modules/go.mod" "$modules/go.sum"; echo "$flags"; } | sha256sum | cut -d' ' -f1)
if [ "$(cat "$cache/.stamp" 2>/dev/null)" != "$hash" ]; then
  need_go "building kube-apiserver"
  say "building kube-apiserver and kubectl $version"
  rm -f "$cache/.stamp"
  # Go downloads a newer toolchain if go.mod requires one.
  (cd "$modules" && CGO_ENABLED=0 GOTOOLCHAIN=auto "$go" build -mod=readonly -trimpath -ldflags "$flags" -o "$cache/" \
    k8s.io/kubernetes/cmd/kube-apiserver k8s.io/kubernetes/cmd/kubectl) ||
    die "building $version failed; see Go's output above"
  echo "$hash" >"$cache/.stamp"
fi
echo "$cache"
