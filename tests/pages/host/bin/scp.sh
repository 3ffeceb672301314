#!/usr/bin/env bash
# Stands in for `scp [-p] [-q] [-r] SOURCE... TARGET`, with the disks of the other hosts.
set -euo pipefail
shopt -s extglob
arguments=()
for argument; do
  case "$argument" in
    -q) ;;
    -p) arguments+=("--preserve=mode,timestamps") ;;
    ?(root@)@(m|10.0.0.)[1-4]:*)
      host="${argument%%:*}"
      path="${argument#*:}"
      [[ "$path" == /* ]] || path="/root/${path#\~}"
      # The remote side of scp expands patterns.
      path="/.pages/hosts/m${host: -1}$path"
      mapfile -t -O "${#arguments[@]}" arguments < <(compgen -G "$path" || echo "$path")
      ;;
    *) arguments+=("$argument") ;;
  esac
done
exec cp "${arguments[@]}"
