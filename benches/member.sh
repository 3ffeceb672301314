# Sourced by the benchmarks, after environment.sh. They measure the member that a release of the last commit ships.
#   PGO=0           measures the member of `make build` instead, which compiles sooner and includes uncommitted changes
#   METASTORE_BIN   a member that is already built
#   COMMIT          the commit of that member, for the pages
# shellcheck shell=bash disable=SC2034,SC2154 # environment.sh sets root, and the benchmarks use commit

# select_member: builds the member if necessary. Exports its path as METASTORE_BIN, and describes it for the pages in $commit.
select_member() {
  local changes
  if [ -n "${METASTORE_BIN:-}" ]; then
    METASTORE_BIN="$("$root/scripts/optimised-member.sh")" || exit
    export METASTORE_BIN
    commit="${COMMIT:-unknown}"
    return
  fi

  commit="$(git -C "$root" rev-parse --short=12 HEAD)"
  changes="$(git -C "$root" status --porcelain -- . ':!docs' ':!*/results*')"
  if [ "${PGO:-1}" != 0 ] && [ -z "$changes" ]; then
    METASTORE_BIN="$("$root/release/member.sh")"
    commit+=", built as a release"
  else
    if [ -n "$changes" ]; then
      say "there are uncommitted changes, so the member is built without a profile; compare it only with a run with PGO=0"
      commit+=", changed"
    fi
    METASTORE_BIN="$("$root/scripts/optimised-member.sh")" || exit
    commit+=", without a profile"
  fi
  export METASTORE_BIN
}
