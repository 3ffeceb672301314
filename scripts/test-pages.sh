#!/usr/bin/env bash
# Runs the commands of the member's pages (scripts/pages.sh) in an empty network namespace. Also checks that both languages have the
# same commands, on the operator's pages too.
# METASTORE_BIN selects a binary other than the debug build. With --build, the script only builds and installs what it needs.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
. "$root/scripts/pages.sh"
cd "$root"
MAX_SECONDS=300
[ "${*:---build}" = --build ] || die "usage: test-pages.sh [--build]"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

extract_commands etcd-backups "${member_pages[@]}" "${operator_pages[@]}"
# None of its commands can run here.
compare_commands installation
# tests/kubeadm runs those for kubeadm.
compare_commands control-planes
compare_commands deleted-data

command -v ip >/dev/null || install_packages "a network for the commands of the pages" iproute2
command -v openssl >/dev/null || install_packages "a certificate for the commands of the pages" openssl
if [ -z "${METASTORE_BIN:-}" ]; then
  # The same build as for the cluster tests.
  "$root/scripts/cargo.sh" test "${server_packages[@]}" --test start_and_stop --no-run
  METASTORE_BIN="$CARGO_TARGET_DIR/debug/metastore"
fi
reference="$(tests/reference/build.sh)"
[ $# -eq 0 ] || exit 0

mkdir "$scratch/bin"
ln -s "$(realpath "$METASTORE_BIN")" "$scratch/bin/metastore"
ln -s "$reference/etcd" "$reference/etcdctl" "$reference/etcdutl" "$scratch/bin/"

say "running the commands of: etcd-backups ${member_pages[*]}"
as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(--user --map-root-user)
run_commands "$MAX_SECONDS" env -i HOME="$scratch" LC_ALL="$LC_ALL" PATH="$scratch/bin:$PATH:/usr/sbin:/sbin" \
  unshare "${as_root[@]}" --net --pid --fork --kill-child --mount-proc <<END
ip link set lo up
. $(printf %q "$root/scripts/pages-beside-etcd.sh")
for page in ${member_pages[*]}; do . "../docs/en/\$page.md"; done
END
echo "the commands in the pages succeed in order: etcd-backups ${member_pages[*]}"
