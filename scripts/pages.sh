# Sourced by the scripts that run the commands of pages, in order in one shell, like a reader who pastes them into a terminal.
#
# The commands are all `sh` code blocks. On the operator's pages, a `yaml` block that begins with `apiVersion:` is a whole
# manifest, and is applied; other `yaml` blocks are single fields. A comment in the line before a block excludes it, and must give the
# reason:
#   <!-- not tested: REASON -->
# shellcheck disable=SC2034,SC2154 # it shares variables with the caller

# The pages that scripts/test-pages.sh runs, and those that tests/kubernetes/lab/pages.sh runs, in this order.
member_pages=(getting-started members snapshots migration failures automatic-backups history)
operator_pages=(operator clients backups maintenance runbooks)

# tested_commands PAGE MANIFESTS: prints the page with an empty line in place of each line that is not executed, so that the
# shell reports the line numbers of the page. Manifests are applied if MANIFESTS is 1.
tested_commands() {
  awk -v manifests="$2" '
    function fail(text) { print FILENAME ":" FNR ": " text >"/dev/stderr"; failed = 1 }
    NR == FNR { lines[FNR] = $0; next }
    { is_manifest = manifests && /^ *```yaml$/ && lines[FNR + 1] ~ /^ *apiVersion:/ }
    excluded && !/^ *```sh$/ && !is_manifest { fail("no block of shell commands follows the comment"); excluded = 0 }
    !inside && /<!-- *not tested/ {
      excluded = 1
      if (!/^ *<!-- not tested: [^ ].* -->$/) fail("expected <!-- not tested: REASON -->")
    }
    /^ *```/ {
      if (/```(bash|shell|console)/) fail("blocks of shell commands begin with ```sh")
      was_applied = applies; inside = !inside; start = index($0, "`")
      applies = is_manifest && !excluded; runs = applies || inside && /```sh$/ && !excluded; excluded = 0
      print applies ? "kubectl apply --filename - <<\\END_OF_MANIFEST" : was_applied ? "END_OF_MANIFEST" : ""
      next
    }
    { print runs ? substr($0, start) : "" }
    END { if (excluded) fail("no block of shell commands follows the comment"); exit failed }
  ' "$1" "$1"
}

# all_commands PAGE MANIFESTS: prints the commands of the page, also the excluded ones and the reasons, without comments.
all_commands() {
  { grep '<!-- not tested' "$1" || true; grep -v '<!-- not tested' "$1" >"$scratch/page"; tested_commands "$scratch/page" "$2"; } |
    sed -E 's/(^| )#( .*|$)//; s/ +$//; /^$/d'
}

# compare_commands PAGE [MANIFESTS]: fails if the languages have different commands.
compare_commands() {
  local language
  for language in en zh; do all_commands "$root/docs/$language/$1.md" "${2:-0}" >"$scratch/$language"; done
  diff -U1 --label "docs/en/$1.md" --label "docs/zh/$1.md" "$scratch/en" "$scratch/zh" >&2 ||
    die "the commands of $1.md differ between the languages"
}

# extract_commands PAGE...: writes the commands of each page to $scratch/docs/LANGUAGE/PAGE.md. Fails if the languages differ.
extract_commands() {
  local page language manifests
  for page; do
    manifests=0
    if [[ " ${operator_pages[*]} " == *" $page "* ]]; then manifests=1; fi
    for language in en zh; do
      mkdir -p "$scratch/docs/$language"
      (cd "$root" && tested_commands "docs/$language/$page.md" "$manifests") >"$scratch/docs/$language/$page.md"
    done
    compare_commands "$page" "$manifests"
    grep -q '[^ ]' "$scratch/docs/en/$page.md" || die "docs/en/$page.md has no commands to test"
  done
}

# run_commands SECONDS COMMAND...: runs the script on the standard input in the empty directory $scratch/work. The script runs a page with
# `. ../docs/en/PAGE.md`. COMMAND starts its shell in a PID namespace, so that the kernel kills all its processes when it exits.
run_commands() {
  local seconds="$1" code=0; shift
  mkdir "$scratch/work"
  cat >"$scratch/script"
  cat - "$scratch/script" >"$scratch/shell" <<'END'
set -Eeuo pipefail
report() {
  local code=$? frame
  # The line of the command, and of its caller if it is in a function.
  for ((frame = 1; frame < ${#BASH_SOURCE[@]} - 1; frame++)); do
    echo "${BASH_SOURCE[frame]#../}:${BASH_LINENO[frame - 1]}: exit code $code"
  done >../failed
}
trap 'report 2>/dev/null' ERR
PS4='+ ${BASH_SOURCE#../}:$LINENO: '
# As in a terminal, each background job has its own process group.
set -mx
END
  (cd "$scratch/work" && exec timeout --signal=KILL "$seconds" "$@" bash ../shell) </dev/null >"$scratch/output" 2>&1 || code=$?
  [ "$code" -ne 0 ] || return 0

  {
    tail -n 5 "$scratch"/work/*.log || true
    echo "==> output of the commands"
    tail -n 40 "$scratch/output"
    cat "$scratch/failed" || true
  } >&2 2>/dev/null
  if [ "$code" -eq 137 ]; then die "the last command above did not finish within $seconds seconds"; fi
  die "a command in the pages failed"
}
