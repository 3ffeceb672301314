#!/usr/bin/env bash
# Runs the durability and cluster tests with real member processes, and installs missing tools:
#   tests/cluster/run.sh [--unprivileged | --privileged] [OPTION...] [FILTER...]
#   --unprivileged   only the cases that any user can run
#   --privileged     only those in the module `privileged`, which need root, loop devices, /dev/fuse and cgroups, and those in
#                    `names_and_certificates`, which need user namespaces
#   --build          only builds and installs what the cases need
#   TEST_THREADS     number of cases that run at the same time
#   METASTORE_SEED   the seed for kills, orderings and power cuts
# Options and filters are those of Rust's test harness; --ignored selects the cases of `make soak`. Each filter must match a case.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../../scripts/environment.sh"
. "$root/scripts/packages.sh"
# mkfs.ext4 is there.
PATH="$PATH:/usr/sbin:/sbin"

tier=all ignored="" list_only="" build_only="" filters=() selection=() options=()
while [ $# -gt 0 ]; do
  case "$1" in
    --unprivileged | --privileged) [ "$tier" = all ] || die "pass only one of --unprivileged and --privileged"; tier="${1#--}" ;;
    --ignored | --include-ignored) ignored="$1" ;;
    --list) list_only=yes ;;
    --build) build_only=yes ;;
    --exact | --skip=*) selection+=("$1") ;;
    --skip) selection+=("$1" "${2?$1 needs a value}"); shift ;;
    --test-threads | --color | --format | --logfile) options+=("$1" "${2?$1 needs a value}"); shift ;;
    -*) options+=("$1") ;;
    *) filters+=("$1") ;;
  esac
  shift
done

require_root() {
  [ "$(id -u)" -eq 0 ] || die "the privileged cases mount file systems and create cgroups: run them as root, or pass --unprivileged"
}
[ "$tier" != privileged ] || [ -n "$list_only" ] || require_root

# start_and_stop also builds the binary, with the same dependencies as the suite; `cargo build` would select other features.
binary="$("$root/scripts/cargo.sh" test "${server_packages[@]}" --test start_and_stop --test cluster --no-run \
  --message-format=json-render-diagnostics | sed -n 's|.*"executable":"\([^"]*/cluster-[0-9a-f]*\)".*|\1|p')"
[ -x "$binary" ] || die "cargo did not report the path of the cluster test binary"

list_cases() { "$binary" --list "$@" | sed -n 's/: test$//p' | sort; }

# select_cases [FILTER]: prints the cases of the tier that would run.
select_cases() {
  local pattern=p privileged='/^\(privileged\|names_and_certificates\)::/'
  case "$tier" in privileged) pattern="${privileged}p" ;; unprivileged) pattern="$privileged!p" ;; esac
  list_cases $ignored "${selection[@]}" "$@" | comm -23 - <([ -n "$ignored" ] || list_cases --ignored) | sed -n "$pattern"
}

for filter in "${filters[@]}"; do
  [ -n "$(select_cases "$filter")" ] || die "no case matches $filter (tier: $tier); the cases of \`make soak\` need --ignored"
done
mapfile -t cases < <(select_cases "${filters[@]}")
[ ${#cases[@]} -gt 0 ] || die "no case is selected"
if [ -n "$list_only" ]; then printf '%s: test\n' "${cases[@]}"; exit; fi

# is_selected PREFIX: whether the name of a selected case starts with it.
is_selected() { [[ " ${cases[*]}" == *" $1"* ]]; }

missing=()
command -v strace >/dev/null || missing+=(strace)
if is_selected names_and_certificates:: || is_selected privileged::wrong_mtu::; then command -v ip >/dev/null || missing+=(iproute2); fi
if is_selected privileged::; then
  require_root
  [ -e /dev/fuse ] || die "the privileged cases need FUSE: there is no /dev/fuse"
  command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
  if is_selected privileged::backups::soak_; then command -v mkfs.btrfs >/dev/null || missing+=(btrfs-progs); fi
  command -v mount >/dev/null || missing+=(mount)
fi
if [ ${#missing[@]} -gt 0 ]; then install_packages "the cluster tests" "${missing[@]}"; fi
"$root/tests/reference/build.sh" >&2
if is_selected upgrade:: || is_selected change_archive::soak_ || is_selected mistakes::soak || is_selected repair::soak::members_of || is_selected runbooks::upgrade::; then "$root/tests/released/build.sh" >&2; fi
# A case that needs an older etcd has its version in its name.
for version in $(grep -oE 'etcd_3_[0-9]+_[0-9]+' <<<"${cases[*]}" | sed 's/etcd_//; s/_/./g' | sort -u || true); do
  "$root/tests/reference/older.sh" "$version" >&2
done
# A case that needs a particular release has it in its name.
for release in $(basename -a "$root"/tests/released/*/); do
  if [[ "${cases[*]}" == *"$release"* ]]; then "$root/tests/released/build.sh" "$release" >&2; fi
done
[ -z "$build_only" ] || exit 0

# The regular cases wait most of the time; those of `make soak` measure durations, or are CPU-bound.
if [ -z "$ignored" ]; then threads=6; else threads=2; fi
export RUST_TEST_THREADS="${TEST_THREADS:-$threads}"
exec "$binary" $ignored "${options[@]}" --exact "${cases[@]}"
