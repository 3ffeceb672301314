#!/usr/bin/env bash
# Checks the GitHub workflows with actionlint, and their commands and all shell scripts with shellcheck.
set -euo pipefail
. "$(dirname "$0")/environment.sh"
. "$root/scripts/go.sh"
. "$root/scripts/conda.sh"
cache="$METASTORE_CACHE/release"
mkdir -p "$cache"
install_or_build actionlint "$root/release/tools" github.com/rhysd/actionlint actionlint
# Without shellcheck, actionlint would accept all shell commands.
if has_conda; then
  install_conda shellcheck 0.11.0 shellcheck
  PATH="$cache:$PATH"
fi
command -v shellcheck >/dev/null || install_packages "checking the workflows" shellcheck

cd "$root"
git ls-files -z '*.sh' .ci/run | xargs -0 --max-args=16 --max-procs="$(nproc)" shellcheck --severity=warning
"$cache/actionlint" .github/workflows/*.yaml
# The owner of an action can move its tags.
if grep -n 'uses: [^.]' .github/workflows/*.yaml | grep -Ev '@[0-9a-f]{40} # v'; then die "pin these actions to commits"; fi
# Each job of soak.yaml must select a test.
patterns="$(sed -n 's/^ *soak: \[\(.*\)\]$/\1/p' .github/workflows/soak.yaml | sed 's/, /\n/g')"
[ -n "$patterns" ] || die "soak.yaml has no list of tests"
names="$(sed '/^#/d; s/|.*//' tests/soak/list.txt)"
while read -r pattern; do
  grep -qE "$pattern" <<<"$names" || die "soak.yaml: no test in tests/soak/list.txt has '$pattern' in its name"
done <<<"$patterns"
echo "the shell scripts and the workflows are valid"
