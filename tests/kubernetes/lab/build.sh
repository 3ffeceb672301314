#!/usr/bin/env bash
# Installs the binaries of the lab (up.sh), and prints their directory,
# ${METASTORE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/metastore}/kubernetes/programs:
#   tests/kubernetes/lab/build.sh [BINARY...]    also builds versitygw, cert-manager, flux, kubeadm or kwok, which are needed less often
# If micromamba is installed, Kubernetes, Helm and CoreDNS come from conda-forge (scripts/conda.sh). Otherwise they are compiled from
# the Go modules next to this script, which takes about 17 CPU minutes. Their go.mod files pin the versions in both cases, except
# for CoreDNS, of which conda-forge has only an old version.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../../scripts/environment.sh"
. "$here/../../../scripts/go.sh"
. "$root/scripts/conda.sh"
cache="$METASTORE_CACHE/kubernetes/programs"
mkdir -p "$cache"

# If two test runs start at the same time, the second one waits and uses the binaries of the first.
exec 9>"$cache/.lock"
if command -v flock >/dev/null 2>&1; then flock 9; fi

"$root/scripts/install-build-tools.sh"
version="$(module_version "$here/programs" k8s.io/kubernetes)"
kubernetes=(kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet)
if has_conda; then
  # It depends on kubernetes-node of the same version.
  install_conda kubernetes-server "$version" "${kubernetes[@]}" kubeadm
  install_conda kubernetes-client "$version" kubectl
  install_conda coredns 1.8.4 coredns
else
  build_go "$here/programs" kubernetes . "$(kubernetes_flags "v$version")"
  for binary in "${kubernetes[@]}" kubectl; do ln -sfn kubernetes "$cache/$binary"; done
  build_go "$here/dns" coredns .
fi
install_helm
build_go "$here/provisioner" provisioner . "-s -w"
if [ ! -x "$cache/init" ] || [ "$here/init.c" -nt "$cache/init" ]; then cc -Os -static -s -o "$cache/init" "$here/init.c"; fi

# Debian's Prometheus is only unpacked, because its service must not run.
if [ ! -x "$cache/promtool" ]; then
  command -v apt-get >/dev/null || die "the lab takes Prometheus from Debian's package; this system has no apt-get"
  say "fetching Prometheus"
  package="$(mktemp -d)"
  trap 'rm -rf "$package"' EXIT
  chmod 755 "$package"
  fetch() { (cd "$package" && apt-get download -qq prometheus) >&2; }
  fetch || { apt-get update -qq >&2 && fetch; } || die "apt-get could not fetch prometheus"
  dpkg --extract "$package"/prometheus_*.deb "$package"
  install -m 755 "$package/usr/bin/prometheus" "$package/usr/bin/promtool" "$cache/"
fi

# copy_crds DIRECTORY MODULE NAME FILE...: copies files with CRDs from the module to definitions/NAME. The go.mod in DIRECTORY selects
# the version.
copy_crds() {
  local pins="$here/$1/go.mod" module="$2" to="$cache/definitions/$3" source file; shift 3
  if cmp --silent "$pins" "$to/go.mod"; then return; fi
  need_go "reading the CRDs of $module"
  source="$(cd "$(dirname "$pins")" && "$go" mod download "$module" >&2 && "$go" list -m -f '{{.Dir}}' "$module")"
  mkdir -p "$to"
  for file in "$@"; do install -m 644 "$source/$file" "$to/"; done
  cp "$pins" "$to/go.mod"
}

# The CRDs of the Prometheus operator, which is not installed.
example=example/prometheus-operator-crd/monitoring.coreos.com
copy_crds monitoring github.com/prometheus-operator/prometheus-operator monitoring "$example"_{podmonitors,prometheusrules}.yaml

for binary in "$@"; do
  case "$binary" in
    versitygw) build_go "$here/s3" versitygw github.com/versity/versitygw/cmd/versitygw "-s -w" ;;
    cert-manager)
      build_go "$here/issuer" cert-manager . "-s -w"
      copy_crds issuer github.com/cert-manager/cert-manager cert-manager \
        deploy/crds/cert-manager.io_{certificaterequests,certificates,issuers}.yaml
      ;;
    flux)
      crds=config/crd/bases
      for controller in source kustomize; do
        build_go "$here/flux" "$controller-controller" "github.com/fluxcd/$controller-controller" "-s -w"
      done
      # The controllers start only if all kinds that they watch are defined.
      copy_crds flux github.com/fluxcd/source-controller flux-source \
        "$crds"/source.toolkit.fluxcd.io_{buckets,externalartifacts,gitrepositories,helmcharts,helmrepositories,ocirepositories}.yaml
      copy_crds flux github.com/fluxcd/kustomize-controller flux-kustomize $crds/kustomize.toolkit.fluxcd.io_kustomizations.yaml
      # The registry for the manifests, and the client that pushes them.
      install_crane
      ;;
    kubeadm) has_conda || build_go "$here/programs" kubeadm k8s.io/kubernetes/cmd/kubeadm "$(kubernetes_flags "v$version")" ;;
    kwok)
      build_go "$here/kwok" kwok sigs.k8s.io/kwok/cmd/kwok "-s -w"
      stages=kustomize/stage
      copy_crds kwok sigs.k8s.io/kwok kwok \
        $stages/node/fast/node-initialize.yaml $stages/node/heartbeat-with-lease/node-heartbeat-with-lease.yaml \
        $stages/pod/fast/pod-{ready,delete}.yaml
      ;;
    *) die "the lab has no binary $binary" ;;
  esac
done
echo "$cache"
