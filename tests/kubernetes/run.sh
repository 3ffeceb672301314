#!/usr/bin/env bash
# Tests the operator on a real Kubernetes, which this script starts (lab/up.sh) and stops. Needs root. At the end it prints the duration of
# each phase.
#   tests/kubernetes/run.sh [CASE...]    runs the cases whose names contain one of the arguments, such as `scaling::`; by default all
#   tests/kubernetes/run.sh --build [CASE...]    only builds and installs what these cases need
#   METASTORE_BIN   the metastore binary; built if unset
#   E2E_THREADS     number of concurrent cases that share a lab; by default 3
#   E2E_LABS        number of labs for the cases that need one for themselves; by default 3 if all cases run, and otherwise 1
#   E2E_SEED        seed of random choices, by default METASTORE_SEED or a fixed one; a failed case prints it
#   E2E_TIME_LIMITS=1  for an idle machine: a case fails after 10 s without a write instead of 120 s, and etcdctl keeps its own timeouts.
#                   This is the default if all cases run; 0 turns it off
#   LAB_STORE=metastore  stores the objects of this Kubernetes in three members of MetaStore; LAB_STORE=member in one
#   LAB_NETWORK=ipv6|dual  gives its pods and services IPv6 addresses only, or dual-stack ones
#   E2E_CONTROL_PLANE=1.37  the version of the cases that start a control plane of their own (`serial::undelete`): 1.36, 1.37, or a
#                   directory with kube-apiserver and kube-controller-manager. By default it is that of the lab
#   E2E_KEEP=1      does not stop Kubernetes and its clusters, for inspection or for another run:
#                   export KUBECONFIG="$(tests/kubernetes/lab/up.sh)". It keeps only the first lab
# To use an existing Kubernetes (never the one in KUBECONFIG, which could be production):
#   E2E_KUBECONFIG  its kubeconfig
#   E2E_CONTEXT     the context in it; required
#   E2E_LOAD        command that loads an image archive into its nodes, such as `kind load image-archive`
# Cases that need the lab are then listed as not run, with the reason.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
namespaces=(e2e e2e-abandoned e2e-application e2e-applied e2e-moved e2e-original e2e-passing e2e-published e2e-quota e2e-reinstalled e2e-restricted e2e-second e2e-several e2e-several-more e2e-upgraded)
scratch="$(mktemp -d)"
export LAB_NUMBER=0

main() {
  trap cleanup EXIT
  external="${E2E_KUBECONFIG:-}"
  [ -z "$external" ] || [ -n "${E2E_CONTEXT:-}" ] || die "set E2E_CONTEXT to a context in $external"
  if [ "${1:-}" = --build ]; then phase "building" build "${@:2}"; return; fi
  [ $# -gt 0 ] || export E2E_TIME_LIMITS="${E2E_TIME_LIMITS:-1}" E2E_LABS="${E2E_LABS:-3}"
  labs="${E2E_LABS:-1}"
  [[ "$labs" == [1-9] ]] || die "E2E_LABS must be between 1 and 9, not $labs"
  [ -z "$external" ] || labs=1
  phase "building" build "$@"
  phase "testing the charts" "$root/tests/charts/run.sh"
  phase "packing images" pack_images
  export PATH="$scratch/plugins:$binaries:$reference:$PATH"
  if [ -n "$external" ]; then
    phase "loading images" use_external
  else
    phase "starting Kubernetes with the images" use_lab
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

cleanup() {
  if [ -e "$scratch/times" ]; then
    say "durations"
    cat "$scratch/times"
  fi
  teardown || true
  rm -rf "$scratch"
}
# Runs the registered cleanup commands.
teardown() { :; }

in_kubernetes() { "$@" --kubeconfig "$E2E_KUBECONFIG"; }

build() {
  suite="$("$root/scripts/cargo.sh" build "${operator_packages[@]}" --bins --test e2e --message-format=json-render-diagnostics |
    sed -n 's,.*"executable":"\([^"]*/e2e-[^"]*\)".*,\1,p')"
  [ -x "$suite" ] || die "cargo did not report the path of the e2e test binary"
  select_cases "$@"
  # lab/members.sh cannot replace the version in an optimised binary, where it is a part of instructions.
  patchable="${METASTORE_BIN:-}"
  if [ -z "$patchable" ] || is_selected next_minor_version; then
    # With the same dependencies as the other tests; `cargo build` would select other features.
    "$root/scripts/cargo.sh" test "${server_packages[@]}" --test start_and_stop --no-run
    patchable="$CARGO_TARGET_DIR/debug/metastore"
  fi
  export METASTORE_BIN="${METASTORE_BIN:-$patchable}"

  # Binaries that only a few cases need, and that take minutes to build.
  extras=()
  if is_selected in_a_bucket || is_selected serial::pages::; then extras+=(versitygw); fi
  if [ -z "$external" ] && is_selected cert_manager::; then extras+=(cert-manager); fi
  if [ -z "$external" ] && is_selected gitops::flux_; then extras+=(flux); fi
  if [ -z "$external" ] && is_selected serial::kubeadm::; then extras+=(kubeadm); fi
  binaries="$("$here/lab/build.sh" "${extras[@]}")"
  # These cases name their release.
  releases=()
  for release in $(basename -a "$root"/tests/released/*/); do
    if is_selected "$release"; then releases+=("$release"); fi
  done
  [ ${#releases[@]} -eq 0 ] || "$root/tests/released/build.sh" operator "${releases[@]}" >/dev/null
  reference="$("$root/tests/reference/build.sh")"
  # kubectl searches this directory for plugins.
  mkdir "$scratch/plugins"
  ln -s "$CARGO_TARGET_DIR/debug/kubectl-metastore" "$scratch/plugins/"
  [ -z "${E2E_CONTROL_PLANE:-}" ] || link_control_plane "$E2E_CONTROL_PLANE"
  [ -z "$external" ] || return 0
  "$here/lab/up.sh" --build
  if is_selected from_a_registry; then prepare_release; fi
}

# link_control_plane MINOR|DIRECTORY: puts its binaries before those of the lab on the PATH of the cases.
link_control_plane() {
  local directory="$1" components=(kube-apiserver kube-controller-manager) component
  [ -d "$directory" ] || directory="$("$root/tests/kubeadm/build.sh" "$1" "${components[@]}")"
  for component in "${components[@]}"; do
    [ -x "$directory/$component" ] || die "$directory has no $component"
    ln -s "$(realpath "$directory/$component")" "$scratch/plugins/"
  done
  echo "soak: control planes of $("$directory/kube-apiserver" --version)"
}

# select_cases [WORD...]: sets `cases` to those whose names contain one of the words.
select_cases() {
  local word
  mapfile -t cases < <("$suite" --list "$@" | sed -n 's/: test$//p')
  [ ${#cases[@]} -gt 0 ] || die "no case matches: $*"
  for word in "$@"; do
    is_selected "$word" || die "no case has $word in its name"
  done
}
is_selected() { [[ "${cases[*]}" == *"$1"* ]]; }

pack_images() {
  local images="$scratch/images" version binary companions=("$CARGO_TARGET_DIR"/debug/metastore-{volume,archive})
  version="$(sed -n 's/^appVersion: //p' "$root/charts/metastore-operator/Chart.yaml")"
  pack() { "$here/lab/pack.sh" "$images/$1.tar" "$2" "${@:3}"; }
  # The image keeps the names of the files, and METASTORE_BIN can have any.
  ln -s "$(realpath "$METASTORE_BIN")" "$scratch/metastore"
  pack members "metastore:$version" "$scratch/metastore" "${companions[@]}"
  E2E_NEXT_VERSION="$(next_version "$version")"
  export E2E_NEXT_VERSION
  "$here/lab/members.sh" "$images" "$version" "$E2E_NEXT_VERSION" "$patchable" "${companions[@]}"
  pack operator "metastore-operator:$version" "$CARGO_TARGET_DIR/debug/metastore-operator"
  pack etcd lab/etcd:1 "$reference/etcd" "$reference/etcdctl"
  pack prometheus lab/prometheus:1 "$binaries/prometheus"
  for binary in "${extras[@]}"; do
    case "$binary" in
      flux) pack flux lab/flux:1 "$binaries"/{source-controller,kustomize-controller,crane} ;;
      # It runs on the node itself, and writes a manifest with an image of this name.
      kubeadm) pack kube-apiserver "lab/kube-apiserver:$("$binaries/kubeadm" version --output=short)" "$binaries/kube-apiserver" ;;
      *) pack "$binary" "lab/$binary:1" "$binaries/$binary" ;;
    esac
  done
  pack_releases "$version"
}

# next_version VERSION: prints the next minor version. It must have the same length, because lab/members.sh writes it into the binary:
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

# Lets `make release` pack the binaries of these tests, without a compiler and without a network.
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
  teardown() {
    in_other_labs "$here/lab/down.sh"
    [ -n "${E2E_KEEP:-}" ] || "$here/lab/down.sh"
  }
  start_lab
  if is_selected from_a_registry; then
    E2E_REGISTRY="$("$here/lab/registry.sh" 9>&-)"
    export E2E_REGISTRY
  fi
  flags=(--include-ignored)
}

start_lab() {
  # Otherwise the node's daemons would keep the lock after this script has exited.
  E2E_KUBECONFIG="$("$here/lab/up.sh" "$scratch"/images/*.tar 9>&-)"
  ln -s "$E2E_KUBECONFIG" "$scratch/kubeconfig-$LAB_NUMBER"
  in_kubernetes kubectl delete namespace "${namespaces[@]}" --ignore-not-found
}

start_lab_with_operator() {
  start_lab
  install
}

# in_other_labs COMMAND...: runs a command for each lab after the first.
in_other_labs() (
  for LAB_NUMBER in $(seq $((labs - 1))); do "$@"; done
)

use_external() {
  # The tests have access only to this context.
  kubectl --kubeconfig "$external" config view --context "$E2E_CONTEXT" --minify --flatten --raw >"$scratch/kubeconfig-0"
  export E2E_KUBECONFIG="$scratch/kubeconfig-0"
  local archive
  for archive in "$scratch"/images/*.tar; do
    # shellcheck disable=SC2086 # a command with its arguments
    [ -z "${E2E_LOAD:-}" ] || $E2E_LOAD "$archive"
  done
  [ -z "$(in_kubernetes kubectl get namespace "${namespaces[@]}" --ignore-not-found --output=name)" ] ||
    die "$E2E_CONTEXT has one of the namespaces ${namespaces[*]} already; delete it if it is from an earlier run"
  teardown() {
    [ -z "${E2E_KEEP:-}" ] || return 0
    in_kubernetes helm uninstall metastore-operator --namespace e2e --ignore-not-found || true
    in_kubernetes kubectl delete namespace "${namespaces[@]}" --ignore-not-found || true
    say "the custom resource definitions of MetaStore remain in $E2E_CONTEXT"
  }
  flags=()
}

install() {
  local definitions="$binaries/definitions"
  # An existing Kubernetes can have the CRDs of the Prometheus operator, and this operator.
  in_kubernetes kubectl get --filename "$definitions/monitoring" >/dev/null 2>&1 || apply_crds "$definitions/monitoring"
  if [[ "${extras[*]}" == *cert-manager* ]]; then apply_crds "$definitions/cert-manager"; fi
  if [[ "${extras[*]}" == *flux* ]]; then apply_crds "$definitions/flux-source"; apply_crds "$definitions/flux-kustomize"; fi
  # Flux removes symbolic links from charts in Git.
  cp --recursive --no-target-directory "$root/charts/metastore-operator" "$scratch/chart"
  find "$scratch/chart" -type l -delete
  in_kubernetes helm install metastore-operator "$scratch/chart" \
    --namespace e2e --create-namespace --wait --timeout 5m
  in_kubernetes kubectl apply --namespace e2e --filename "$here/cpu-requests.yaml" >/dev/null
}
apply_crds() { in_kubernetes kubectl apply --server-side --filename "$1" >/dev/null; }

# Most cases share the first lab. Each case that affects all clusters has a lab for itself. Cases that allow no failed request, or that
# measure, run last and alone, because other cases could overload the machine.
run_cases() {
  local concurrent=() serial=() alone=() name failed=0
  for name in "${cases[@]}"; do
    case "$name" in
      *_a_failed_request | *_without_a_failed_write | *::many_clusters::*) alone+=("$name") ;;
      serial::*) serial+=("$name") ;;
      *) concurrent+=("$name") ;;
    esac
  done
  run concurrent --max-procs="${E2E_THREADS:-3}" || failed=1
  [ "$labs" -eq 1 ] || phase "starting the other labs" in_other_labs start_lab_with_operator
  run serial --max-procs="$labs" --process-slot-var=LAB_NUMBER || failed=1
  in_other_labs "$here/lab/down.sh"
  run alone || failed=1
  [ "$failed" -ne 0 ] || echo "soak: $(grep -c ': ok' "$scratch/times") of ${#cases[@]} cases passed, and none failed"
  return "$failed"
}

# run ARRAY [OPTION...]: runs the cases in the array of this name, with these options of xargs.
run() {
  local -n names="$1"
  [ ${#names[@]} -gt 0 ] || return 0
  # The first syncs of members would wait for the images that the labs have imported.
  sync --file-system "$METASTORE_CACHE"
  printf '%s\n' "${names[@]}" | xargs "${@:2}" -I "{}" "$here/case.sh" "$suite" "$scratch" "{}" "${flags[@]}" 9>&-
}

main "$@"
