# Sourced by programs.sh. Compiles the member with profile-guided optimisation: a first build counts how often each branch is taken
# while train.sh runs, and the compiler arranges the second build by these counts, which are called the profile.
# docs/decisions/0099-profile-guided-optimisation.md has the reasons.
# shellcheck shell=bash disable=SC2154 # environment.sh and programs.sh set the variables

# compile_optimised_member: writes the member and its profile to $binaries.
compile_optimised_member() {
  local llvm profile="$builds/$MEMBER_PROFILE" given="${RELEASE_PROFILE:-}" log="$builds/optimised.log"
  llvm="$("$root/scripts/install-llvm-tools.sh")"
  mkdir -p "$builds"

  if [ -z "$given" ]; then
    given="$builds/training/$MEMBER_PROFILE"
    train "$given"
  fi
  "$llvm/llvm-profdata" show "$given" >/dev/null || die "$given is no profile that this compiler reads"
  # Cargo compiles everything again if the path or the time of the profile changes.
  cmp --silent "$given" "$profile" || cp "$given" "$profile"

  say "compiling the member for $architecture with the profile"
  compile_member optimised "-Cprofile-use=$profile" 2>&1 | tee "$log" >&2
  check_profile "$given" "$log"
  cp "$(member_path optimised)" "$profile" "$binaries/"
}

# train PROFILE: compiles a member that counts, and writes its counts to PROFILE. It keeps an existing profile of the same binary and
# the same loads, so that `make release` and the benchmarks get the same member.
train() {
  local counts="$builds/training/counts" inputs
  say "compiling a member that counts its branches"
  compile_counting_member "$counts"

  inputs="$(cat "$(member_path training)" "$root/release/train.sh" | sha256sum)"
  [ ! -f "$1" ] || [ "$inputs" != "$(cat "$1.inputs" 2>/dev/null)" ] || return 0

  say "training: the member runs the loads of Kubernetes"
  rm -rf "$counts" "$1" "$1.inputs"
  "$root/release/train.sh" "$(member_path training)" >&2 7>&-
  compgen -G "$counts/*.profraw" >/dev/null || die "the trained members have written no counts to $counts"
  # With --sparse, a function that has never run has no counts. It is then optimised as usual, instead of for its size.
  "$llvm/llvm-profdata" merge --sparse --output="$1" "$counts"/*.profraw
  echo "$inputs" >"$1.inputs"
}

# compile_counting_member DIRECTORY: compiles a member that writes its counts to DIRECTORY. Only Rust code counts, so the member is
# linked with this machine's RocksDB and jemalloc, which saves compiling them again.
compile_counting_member() (
  rocksdb="$("$root/scripts/native-library.sh" rocksdb)"
  JEMALLOC_OVERRIDE="$("$root/scripts/native-library.sh" jemalloc)"
  export JEMALLOC_OVERRIDE ROCKSDB_LIB_DIR="${rocksdb%/*}" ROCKSDB_STATIC=1

  link="-Clinker=cc -Clink-arg=$source/release/write-counts.c -Clink-arg=-Wl,--gc-sections,--wrap=raise,--wrap=_exit"
  compile_member training "-Cprofile-generate=$1 $link"
)

# check_profile PROFILE LOG: fails if the profile was trained on other code. The compiler ignores the counts of a function that has
# changed, with a warning, and those of a function with another name, silently. The names depend on the versions of compiler and crates,
# and on the path of cargo-auditable in the cache.
check_profile() {
  local advice="it is from another commit, compiler or METASTORE_CACHE; without RELEASE_PROFILE, the build trains a new one" known
  ! grep -q "hash mismatch" "$2" || die "functions differ from those in the profile $1: $advice"

  known="$(comm -12 \
    <("$llvm/llvm-profdata" show --all-functions "$1" | grep -o '_ZN[^:;]*metastore_raft[^:;]*' | sort --unique) \
    <("$llvm/llvm-nm" --just-symbol-name "$(member_path optimised)" | sort --unique))"
  [ -n "$known" ] || die "the profile $1 has none of the member's functions: $advice"
}
