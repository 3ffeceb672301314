#!/usr/bin/env bash
# Installs the tools that package and publish a release: in $METASTORE_CACHE/release, and the test lab's Helm.
set -euo pipefail
. "$(dirname "$0")/../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
. "$root/release/settings.sh"

cache="$METASTORE_CACHE/release"
mkdir -p "$cache"
install_helm
install_crane
build_go "$root/release/tools" image ./image "-s -w"
build_go "$root/release/tools" nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm "-s -w"
# Downloads the modules of etcdctl, so that packing needs no network.
"$root/release/licenses.sh" etcdctl >/dev/null
command -v jq >/dev/null || install_packages "the SBOM" jq
if has_conda; then install_conda syft "$SYFT" syft; exit; fi

# If two scripts need syft at the same time, the second waits and reuses the first one's build.
exec 9>"$cache/.syft.lock"
if command -v flock >/dev/null 2>&1; then flock 9; fi
syft="$cache/syft-$SYFT/bin"
if [ ! -x "$syft/syft" ]; then
  need_go "the SBOM"
  say "compiling syft, only for releases: this takes several minutes"
  GOBIN="$syft" CGO_ENABLED=0 "$go" install -trimpath "github.com/anchore/syft/cmd/syft@v$SYFT" >&2 || die "Go could not install syft"
fi
ln -sfn "$syft/syft" "$cache/syft"
