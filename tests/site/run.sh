#!/usr/bin/env bash
# Builds the site, and checks in Chromium that each page is readable at 400 and 1,280 pixels:
#   tests/site/run.sh [PAGE...]   only these pages, such as en/restore.html
# SCREENSHOTS names a directory that gets a picture of each page at both widths. CHROMIUM selects another headless shell of Chromium.
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
cd "$root"

missing=()
command -v "${CHROMIUM:-chromium-headless-shell}" >/dev/null || missing+=(chromium-headless-shell)
# The site brings its Latin fonts. Without a Chinese one, the browser would measure empty boxes.
[ -n "$(fc-list :lang=zh 2>/dev/null)" ] || missing+=(fontconfig fonts-noto-cjk)
[ ${#missing[@]} -eq 0 ] || install_packages "the test of the site" "${missing[@]}"

scripts/site/build.sh >/dev/null
scripts/cargo.sh run --quiet --locked --package metastore-site -- "$root/target/site" "$@"
