#!/usr/bin/env bash
# Tests what the Helm charts render; needs no Kubernetes. Uses the test lab's Helm.
#   UPDATE_EXPECT=1   writes the expected changes (*.diff) instead of comparing them
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
install_helm
operator="$root/charts/metastore-operator" cluster="$root/charts/metastore"
version="$(sed -n 's/^version: //p' "$operator/Chart.yaml")"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
failed=0
fail() { echo "$*" >&2; failed=1; }

# render CHART ARGUMENT...: prints the objects of a release with the name `shop`.
render() { "$helm" template shop "$@" --namespace trade; }

# changes NAME CHART ARGUMENT...: compares the lines that the arguments change, add or remove with NAME.diff.
changes() {
  local expected="$here/$1.diff" chart="$2"; shift 2
  render "$chart" >"$scratch/default"
  render "$chart" "$@" >"$scratch/changed"
  diff "$scratch/default" "$scratch/changed" | sed -n "s/\<$version\>/VERSION/; /^[<>]/p" >"$scratch/changes" || true
  [ -s "$scratch/changes" ] || fail "$*: changes nothing"
  if [ -n "${UPDATE_EXPECT:-}" ]; then cp "$scratch/changes" "$expected"; fi
  diff "$expected" "$scratch/changes" >&2 || fail "$*: does not render ${expected#"$root/"}; UPDATE_EXPECT=1 writes it"
}

# rejects WORDS CHART ARGUMENT...: the chart must fail with an error that contains the words.
rejects() {
  local words="$1"; shift
  if render "$@" >/dev/null 2>"$scratch/error"; then fail "accepted: ${*:2}"; return; fi
  grep -qF -- "$words" "$scratch/error" || fail "${*:2}: the error does not contain '$words': $(cat "$scratch/error")"
}

# Flux removes symbolic links from charts that it reads from Git.
links="$(find "$root/charts" -type l)"
[ -z "$links" ] || fail "the charts contain symbolic links: $links"

"$helm" lint --strict --quiet "$operator" "$cluster" >&2 || fail "helm lint reports problems"

changes operator-pods "$operator" --values "$here/operator-pods.yaml"
changes operator-openshift "$operator" --api-versions security.openshift.io/v1
changes cluster-pods "$cluster" --set spec.pod.labels.team=trade,spec.pod.annotations.owner=trade
changes cluster-openshift "$cluster" --api-versions security.openshift.io/v1

# renames SED-SCRIPT CHART ARGUMENT...: the arguments must have the same effect as the script has on the default output.
renames() {
  render "$2" >"$scratch/default"
  render "${@:2}" >"$scratch/changed"
  ! cmp --silent "$scratch/default" "$scratch/changed" || fail "${*:3}: changes nothing"
  sed "$1" "$scratch/default" | diff - "$scratch/changed" >&2 || fail "${*:3}: does not rename as expected"
}
renames 's/shop-metastore-operator/shop-keeper/' "$operator" --set nameOverride=keeper
renames 's/shop-metastore-operator/keeper/' "$operator" --set fullnameOverride=keeper
renames '/instance:/! s/\<shop\>/shop-orders/' "$cluster" --set nameOverride=orders
renames '/instance:/! s/\<shop\>/orders/' "$cluster" --set fullnameOverride=orders

rejects /podLabels "$operator" --set 'podLabels.app\.kubernetes\.io/name=other'
rejects /extraEnv/0/name "$operator" --set 'extraEnv[0].name=POD_NAMESPACE'
rejects /image/digest "$operator" --set image.digest=latest
rejects /fullnameOverride "$operator" --set fullnameOverride=Keeper
rejects /fullnameOverride "$cluster" --set fullnameOverride=0rders

# Rendered objects work wherever they are applied: either none names the release's namespace, or all that have a namespace do.
! render "$operator" --api-versions security.openshift.io/v1 | grep -E '^ +namespace: "?trade' >&2 || fail "objects name their namespace"
for values in allNamespaces=true 'watchNamespaces={shop}'; do
  render "$operator" --set "$values,monitoring.enabled=true" --skip-tests |
    awk -v RS='\n---\n' '!/\nkind: (Cluster|Custom|Validating)/ && !/\n  namespace: / { print; failed = 1 } END { exit failed }' >&2 ||
    fail "$values: an object lacks its namespace"
done

# An installation without the permission for admission policies gets none.
for values in crds.create=false crds.deletionPolicies=false; do
  ! render "$operator" --set "$values" | grep '^kind: Validating' >&2 || fail "$values: renders an admission policy"
done

# `helm upgrade --reuse-values` renders a new chart with the default values of the installed one, which lack newer values.
for chart in "$operator" "$cluster"; do
  older="$scratch/older/$(basename "$chart")"
  mkdir -p "$scratch/older" && cp -r "$chart" "$older"
  sed -i '/^\(serviceAccount\|podLabels\|podAnnotations\|extraEnv\|nameOverride\|fullnameOverride\):/,/^$/d; /^  \(digest\|deletionPolicies\):/d' "$older/values.yaml"
  ! cmp --silent "$chart/values.yaml" "$older/values.yaml" || fail "$chart has none of the newer values"
  [ "$(render "$older")" = "$(render "$chart")" ] || fail "$chart needs values that an older release does not have"
done

# Flux appends the digest of a chart to its version. Each value must still be a valid label.
for chart in "$operator" "$cluster"; do
  # One of the long values is truncated after a dot.
  for build in 0a1b2c3d4e5f {a,ab}"$(printf '.a%.0s' {1..40})"; do
    "$helm" package "$chart" --version "$version+$build" --destination "$scratch/flux" >/dev/null
    labels="$(render "$scratch/flux/$(basename "$chart")-$version+$build.tgz" | sed -n 's|^ *helm.sh/chart: ||p')"
    ! grep -vE '^[a-z][A-Za-z0-9_.-]{0,61}[A-Za-z0-9]$' <<<"$labels" >&2 || fail "$chart: the version $version+$build is not a valid label"
  done
done

# A chart that has both as dependencies renders the same objects, and can disable each.
umbrella="$scratch/umbrella"
mkdir -p "$umbrella/charts"
cp -r "$operator" "$cluster" "$umbrella/charts/"
cat >"$umbrella/Chart.yaml" <<END
apiVersion: v2
name: umbrella
version: 1.0.0
dependencies:
  - { name: metastore-operator, version: ">=0.0.0", condition: metastore-operator.enabled }
  - { name: metastore, version: ">=0.0.0", condition: metastore.enabled }
END
# The order of the objects, and the comments with their templates, differ.
sorted() { grep -v '^# Source: ' | sort; }
# both [ARGUMENT...]: prints the lines that the umbrella chart renders.
both() { render "$umbrella" --set global.region=north "$@" | sorted; }
[ "$(both --set metastore-operator.enabled=true,metastore.enabled=false)" = "$(render "$operator" | sorted)" ] ||
  fail "the operator's chart renders different objects as a dependency"
[ "$(both --set metastore-operator.enabled=false,metastore.enabled=true)" = "$(render "$cluster" | sorted)" ] ||
  fail "the cluster's chart renders different objects as a dependency"

[ "$failed" -eq 0 ] && echo "the charts render what is expected"
exit "$failed"
