# Sourced, after environment.sh. All clones that share a cache compile releases in the same directories, release/source and
# release/programs, because the names of symbols depend on the paths. So only one build at a time may use them.
# shellcheck shell=bash disable=SC2154 # environment.sh sets root

# lock_cache: waits for other builds, and holds the lock until the calling script ends. The scripts that it starts share the lock
# through descriptor 7. Commands that can leave a process behind, such as a compiler's cache server, are started with `7>&-`.
lock_cache() {
  local lock="$METASTORE_CACHE/release/source.lock"
  mkdir -p "$METASTORE_CACHE/release"
  if [ ! /dev/fd/7 -ef "$lock" ]; then exec 7>"$lock"; fi
  if ! flock --nonblock 7; then
    say "another build uses $METASTORE_CACHE/release; waiting for it"
    flock 7
  fi
}

# check_build_paths: fails if a release cannot be compiled with these directories.
check_build_paths() {
  check_build_path METASTORE_CACHE "$METASTORE_CACHE"
  check_build_path CARGO_TARGET_DIR "$CARGO_TARGET_DIR"
  check_build_path CARGO_HOME "${CARGO_HOME:-$HOME/.cargo}"
}

# check_build_path VARIABLE PATH: the path becomes a part of RUSTFLAGS, which cargo splits at spaces and uses in other directories.
check_build_path() {
  [[ "$2" = /* && "$2" != *[[:space:]]* ]] || die "to compile a release, $1 must be an absolute path without spaces, not '$2'"
}

# copy_source: copies a commit, without uncommitted changes, to $source, and keeps the cache locked. The commit is RELEASE_COMMIT,
# which build.sh and member.sh set when they start, or else the last one. Only files that differ are written, because cargo recognises
# changes by the modification time.
copy_source() {
  lock_cache
  source="$METASTORE_CACHE/release/source"
  # Git compares the files with this index. Without one it would not delete those of an earlier commit.
  [ -e "$source.index" ] || rm -rf "$source"
  mkdir -p "$source"
  GIT_INDEX_FILE="$source.index" git -C "$root" --work-tree="$source" read-tree --reset -u "${RELEASE_COMMIT:-HEAD}"
}
