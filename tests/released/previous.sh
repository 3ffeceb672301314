# Sourced by the scripts that compare this checkout with the previous release. `released_binary` in tests/harness names it, too.
# shellcheck shell=bash disable=SC2034
PREVIOUS_RELEASE=4545dd4
