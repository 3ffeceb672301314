#!/usr/bin/env bash
# Tests the operator on a real Kubernetes, which this script starts (lab/up.sh) and stops. Needs root. Finally prints the duration of
# each phase.
#   tests/kubernetes/run.sh [CASE...]    runs the cases whose names contain one of the arguments, such as `scaling::`; by default all
#   tests/kubernetes/run.sh --build [CASE...]    only builds and installs what these cases need
#   METASTORE_BIN   the members' program; built if unset
#   E2E_THREADS     number of concurrent cases, except for those that run alone; by default 3
#   E2E_SEED        seed of random choices, by default METASTORE_SEED or a fixed one; a failed case prints it
#   E2E_TIME_LIMITS=1  for an idle machine: a case fails after 10 s without a write instead of 120 s, and etcdctl keeps its own timeouts.
#                   This is the default if all cases run; 0 turns it off
#   LAB_STORE=metastore  stores the objects of this Kubernetes in three members of MetaStore
#   LAB_NETWORK=ipv6|dual  gives its pods and services IPv6 addresses only, or those of both families
#   E2E_KEEP=1      does not stop Kubernetes and its clusters, for inspection or for another run:
#                   export KUBECONFIG="$(tests/kubernetes/lab/up.sh)"
# To use an existing Kubernetes (never that of KUBECONFIG, which could be in production):
#   E2E_KUBECONFIG  its kubeconfig
#   E2E_CONTEXT     the context in it; required
#   E2E_LOAD        command that loads an image archive into its nodes, such as `kind load image-archive`
# Cases that need the lab are then listed as not run, with the reason.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
namespaces=(e2e e2e-abandoned e2e-application e2e-applied e2e-moved e2e-original e2e-passing e2e-published e2e-quota e2e-restricted e2e-several e2e-several-more e2e-upgraded)
scratch="$(mktemp -d)"

main() {
  trap finish EXIT
  foreign="${E2E_KUBECONFIG:-}"
  [ -z "$foreign" ] || [ -n "${E2E_CONTEXT:-}" ] || die "name the context of $foreign in E2E_CONTEXT"
  if [ "${1:-}" = --build ]; then phase "building" build "${@:2}"; return; fi
  [ $# -gt 0 ] || export E2E_TIME_LIMITS="${E2E_TIME_LIMITS:-1}"
  phase "building" build "$@"
  phase "testing the charts" "$root/tests/charts/run.sh"
  phase "packing images" pack_images
  export PATH="$scratch/plugins:$programs:$reference:$PATH"
  if [ -n "$foreign" ]; then
    phase "loading images" use_foreign
  else
    phase "starting a Kubernetes with the images" use_lab
  fi
  phase "installing the operator" install
  run_cases
}

# phase WHAT COMMAND...: runs the command and records its duration.
phase() {
  local what="$1" started="$SECONDS"; shift
  "$@"
  printf '%5s s  %s\n' "$((SECONDS - started))" "$what" >>"$scratch/times"
}

finish() {
  if [ -e "$scratch/times" ]; then
    say "what took how long"
    cat "$scratch/times"
  fi
  tidy || true
  rm -rf "$scratch"
}
# Runs the registered cleanup commands.
tidy() { :; }

in_kubernetes() { "$@" --kubeconfig "$E2E_KUBECONFIG"; }

build() {
  if [ -z "${METASTORE_BIN:-}" ]; then
    # With the same dependencies as the other tests; `cargo build` would select other features.
    "$root/scripts/cargo.sh" test "${server_packages[@]}" --test start_and_stop --no-run
    METASTORE_BIN="$CARGO_TARGET_DIR/debug/metastore"
  fi
  export METASTORE_BIN
  suite="$("$root/scripts/cargo.sh" build "${operator_packages[@]}" --bins --test e2e --message-format=json-render-diagnostics |
    sed -n 's,.*"executable":"\([^"]*/e2e-[^"]*\)".*,\1,p')"
  [ -x "$suite" ] || die "cargo does not tell where it has put the cases"
  choose "$@"

  # Programs that only a few cases need, and that take minutes to build.
  more=()
  if is_chosen in_a_bucket; then more+=(versitygw); fi
  if [ -z "$foreign" ] && is_chosen cert_manager::; then more+=(cert-manager); fi
  if [ -z "$foreign" ] && is_chosen gitops::flux_; then more+=(flux); fi
  if [ -z "$foreign" ] && is_chosen serial::kubeadm::; then more+=(kubeadm); fi
  programs="$("$here/lab/build.sh" "${more[@]}")"
  # These cases name their release, except the one that needs a release that serves only v1alpha1.
  releases=()
  if is_chosen release_upgrade::an_upgrade; then releases+=(3026a6d); fi
  if is_chosen 1f7b0e9; then releases+=(1f7b0e9); fi
  [ ${#releases[@]} -eq 0 ] || "$root/tests/released/build.sh" operator "${releases[@]}" >/dev/null
  reference="$("$root/tests/reference/build.sh")"
  # kubectl searches this directory for plugins.
  mkdir "$scratch/plugins"
  ln -s "$CARGO_TARGET_DIR/debug/kubectl-metastore" "$scratch/plugins/"
  [ -z "$foreign" ] || return 0
  "$here/lab/up.sh" --build
  if is_chosen from_a_registry; then prepare_release; fi
}

# choose [WORD...]: sets `cases` to those whose names contain one of the words.
choose() {
  local word
  mapfile -t cases < <("$suite" --list "$@" | sed -n 's/: test$//p')
  [ ${#cases[@]} -gt 0 ] || die "no case has such a name: $*"
  for word in "$@"; do
    is_chosen "$word" || die "no case has $word in its name"
  done
}
is_chosen() { [[ "${cases[*]}" == *"$1"* ]]; }

pack_images() {
  local images="$scratch/images" version program companions=("$CARGO_TARGET_DIR"/debug/metastore-{volume,archive})
  version="$(sed -n 's/^appVersion: //p' "$root/charts/metastore-operator/Chart.yaml")"
  pack() { "$here/lab/pack.sh" "$images/$1.tar" "$2" "${@:3}"; }
  pack members "metastore:$version" "$METASTORE_BIN" "${companions[@]}"
  E2E_NEXT_VERSION="$(next_version "$version")"
  export E2E_NEXT_VERSION
  "$here/lab/members.sh" "$images" "$version" "$E2E_NEXT_VERSION" "$METASTORE_BIN" "${companions[@]}"
  pack operator "metastore-operator:$version" "$CARGO_TARGET_DIR/debug/metastore-operator"
  pack etcd lab/etcd:1 "$reference/etcd" "$reference/etcdctl"
  pack prometheus lab/prometheus:1 "$programs/prometheus"
  for program in "${more[@]}"; do
    case "$program" in
      flux) pack flux lab/flux:1 "$programs"/{source-controller,kustomize-controller,crane} ;;
      # It runs on the node itself, and writes a manifest with an image of this name.
      kubeadm) pack kube-apiserver "lab/kube-apiserver:$("$programs/kubeadm" version --output=short)" "$programs/kube-apiserver" ;;
      *) pack "$program" "lab/$program:1" "$programs/$program" ;;
    esac
  done
  pack_releases "$version"
}

# next_version VERSION: prints the next minor version. It must have the same length, because lab/members.sh writes it into the program:
# after 1.9.0 it is 1.8.0.
next_version() {
  local major minor patch next
  IFS=. read -r major minor patch <<<"$1"
  next="$major.$((minor + 1)).$patch"
  [ ${#next} -eq ${#1} ] || next="$major.$((minor - 1)).$patch"
  echo "$next"
}

# pack_releases VERSION: packs earlier releases under the next patch versions of this one. They can have the same number, and a release
# before 1.0.0 has another major version, from which no cluster can be upgraded.
pack_releases() {
  local version="$1" release released
  for release in "${releases[@]}"; do
    version="${version%.*}.$((${version##*.} + 1))"
    released="$("$root/tests/released/build.sh" operator "$release")"
    export "E2E_VERSION_$release=$version" "E2E_CHART_$release=$released/charts/metastore-operator"
    pack "$release-members" "metastore:$version" "$released"/metastore{,-volume,-archive}
    pack "$release-operator" "metastore-operator:$version" "$released/metastore-operator"
  done
}

# Lets `make release` pack the programs of these tests, without a compiler and without a network.
prepare_release() {
  . "$root/release/settings.sh"
  "$root/release/install-tools.sh"
  "$root/release/check.sh" --build
  RELEASE_BASE="$METASTORE_CACHE/release/base-$(cat "$root"/release/{base,settings}.sh | sha256sum | cut -c1-16)"
  if [ ! -d "$RELEASE_BASE" ]; then
    rm -rf "$RELEASE_BASE.new"
    (umask 022 && "$root/release/base.sh" "$(uname -m)" "$RELEASE_BASE.new" "${TEST_LIBRARIES[@]}")
    mv "$RELEASE_BASE.new" "$RELEASE_BASE"
  fi
  export RELEASE_BASE RELEASE_PROGRAMS="$scratch/release-programs" RELEASE_DIST="$scratch/release"
  mkdir "$RELEASE_PROGRAMS"
  ln -s "$(realpath "$METASTORE_BIN")" "$RELEASE_PROGRAMS/metastore"
  ln -s "$CARGO_TARGET_DIR"/debug/{metastore-volume,metastore-archive,metastore-operator,kubectl-metastore} "$reference/etcdctl" "$RELEASE_PROGRAMS/"
}

use_lab() {
  exec 9>"$METASTORE_CACHE/kubernetes/.lab.lock"
  flock --nonblock 9 || { say "another run uses the lab; waiting for it"; flock 9; }
  tidy() { [ -n "${E2E_KEEP:-}" ] || "$here/lab/down.sh"; }
  # Otherwise the node's daemons would keep the lock after this script has exited.
  E2E_KUBECONFIG="$("$here/lab/up.sh" "$scratch"/images/*.tar 9>&-)"
  export E2E_KUBECONFIG
  if is_chosen from_a_registry; then
    E2E_REGISTRY="$("$here/lab/registry.sh" 9>&-)"
    export E2E_REGISTRY
  fi
  in_kubernetes kubectl delete namespace "${namespaces[@]}" --ignore-not-found
  flags=(--include-ignored)
}

use_foreign() {
  # The tests have access only to this context.
  kubectl --kubeconfig "$foreign" config view --context "$E2E_CONTEXT" --minify --flatten --raw >"$scratch/kubeconfig"
  export E2E_KUBECONFIG="$scratch/kubeconfig"
  local archive
  for archive in "$scratch"/images/*.tar; do
    # shellcheck disable=SC2086 # a command with its arguments
    [ -z "${E2E_LOAD:-}" ] || $E2E_LOAD "$archive"
  done
  [ -z "$(in_kubernetes kubectl get namespace "${namespaces[@]}" --ignore-not-found --output=name)" ] ||
    die "$E2E_CONTEXT has one of the namespaces ${namespaces[*]} already; delete it if it is from an earlier run"
  tidy() {
    [ -z "${E2E_KEEP:-}" ] || return 0
    in_kubernetes helm uninstall metastore-operator --namespace e2e --ignore-not-found || true
    in_kubernetes kubectl delete namespace "${namespaces[@]}" --ignore-not-found || true
    say "the custom resource definitions of MetaStore remain in $E2E_CONTEXT"
  }
  flags=()
}

install() {
  local definitions="$programs/definitions"
  # An existing Kubernetes can have the CRDs of the Prometheus operator, and this operator.
  in_kubernetes kubectl get --filename "$definitions/monitoring" >/dev/null 2>&1 || define "$definitions/monitoring"
  if [[ "${more[*]}" == *cert-manager* ]]; then define "$definitions/cert-manager"; fi
  if [[ "${more[*]}" == *flux* ]]; then define "$definitions/flux-source"; define "$definitions/flux-kustomize"; fi
  # Flux removes symbolic links from charts in Git.
  cp --recursive "$root/charts/metastore-operator" "$scratch/chart"
  find "$scratch/chart" -type l -delete
  in_kubernetes helm install metastore-operator "$scratch/chart" \
    --namespace e2e --create-namespace --wait --timeout 5m
}
define() { in_kubernetes kubectl apply --server-side --filename "$1" >/dev/null; }

# Most cases run concurrently. Cases that affect all clusters run last, one after another. So does the case in which no request may
# fail, because concurrent cases could overload the machine.
run_cases() {
  local concurrent=() serial=() name failed=0
  for name in "${cases[@]}"; do
    case "$name" in serial::* | ca_rotation::*) serial+=("$name") ;; *) concurrent+=("$name") ;; esac
  done
  run "${E2E_THREADS:-3}" "${concurrent[@]}" || failed=1
  run 1 "${serial[@]}" || failed=1
  [ "$failed" -ne 0 ] || echo "soak: $(grep -c ': ok' "$scratch/times") of ${#cases[@]} cases passed, and none failed"
  return "$failed"
}

# run THREADS CASE...
run() {
  [ $# -gt 1 ] || return 0
  printf '%s\n' "${@:2}" | xargs --max-procs="$1" -I "{}" "$here/case.sh" "$suite" "$scratch" "{}" "${flags[@]}" 9>&-
}

main "$@"
