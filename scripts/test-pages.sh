#!/usr/bin/env bash
# Checks all pages of the manual, and runs the commands of the host pages (tests/pages/README.md).
#   test-pages.sh [--show] [--slow] [PAGE...]        needs root
#   test-pages.sh --try [--until LINE] SET-UP|PAGE   opens a shell on the first host
#   test-pages.sh --build                            only builds and installs what it needs
#   test-pages.sh --runner                           prints the path of the binary that runs pages
# METASTORE_BIN and METASTORE_PAGES_BIN select binaries other than the debug builds.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/packages.sh"
cd "$root"

runner="${METASTORE_PAGES_BIN:-}"
if [ -z "$runner" ]; then
  scripts/cargo.sh build --quiet --locked --package metastore-pages >&2
  runner="$CARGO_TARGET_DIR/debug/metastore-pages"
fi
if [ "${1:-}" = --runner ]; then
  echo "$runner"
  exit
fi

# The hosts have this machine's /usr.
missing=()
for tool in systemctl:systemd ip:iproute2 pgrep:procps openssl:openssl curl:curl jq:jq; do
  PATH=/usr/sbin:/usr/bin command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
done
[ ${#missing[@]} -eq 0 ] || install_packages "running the commands of the pages" "${missing[@]}"
if [ -z "${METASTORE_BIN:-}" ]; then
  # The same build as for the cluster tests.
  scripts/cargo.sh test "${server_packages[@]}" --test start_and_stop --no-run
  METASTORE_BIN="$CARGO_TARGET_DIR/debug/metastore"
fi
reference="$(tests/reference/build.sh)"
[ "${1:-}" != --build ] || exit 0

binaries="$(mktemp -d)"
trap 'rm -rf "$binaries"' EXIT
ln -s "$(realpath "$METASTORE_BIN")" "$binaries/metastore"
ln -s "$reference"/{etcd,etcdctl,etcdutl} "$binaries/"

if [ "${1:-}" = --try ]; then
  "$runner" try --binaries "$binaries" "${@:2}"
else
  "$runner" check
  "$runner" hosts --binaries "$binaries" --journals "$METASTORE_CACHE/pages" "$@"
fi
