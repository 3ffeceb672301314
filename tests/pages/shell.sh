# Sourced by each shell that runs blocks of a page.
# shellcheck shell=bash disable=SC1090 # the blocks are written at run time

# The first command that fails ends the block, but not the shell with its variables.
set -E
# shellcheck disable=SC2154 # the trap assigns it
trap 'block_code=$?; [ "${#BASH_SOURCE[@]}" -eq 0 ] || return $block_code' ERR

# run_block FILE: runs the commands in the file, and writes what they print to FILE.out.
run_block() {
  local block_file="$1"
  shift
  . "$block_file" </dev/null >"$block_file.out" 2>&1
}

# start_block FILE: like run_block, as in another terminal.
start_block() {
  set -m
  run_block "$1" &
  background_jobs+=($!)
  disown
  set +m
}

# interrupt_background: presses Ctrl-C in the last terminal of start_block, and waits for its end.
interrupt_background() {
  local job="${background_jobs[-1]}"
  unset 'background_jobs[-1]'
  kill -INT -- "-$job"
  while pgrep --pgroup "$job" --runstates R,S,D >/dev/null; do sleep 0.1; done
}
