#!/usr/bin/env bash
# Creates variants of the member image, for tests of upgrades and failed changes:
#   tests/kubernetes/lab/members.sh DIRECTORY VERSION NEXT METASTORE COMPANION...
# VERSION is the version of METASTORE, and NEXT another one; companions are the other binaries of the image. The images in DIRECTORY are
#   metastore:NEXT      a binary that reports this version
#   lab/never-ready:1   runs, but never becomes ready
#   lab/crashing:1      crashes 12 seconds after each start
set -euo pipefail
. "$(dirname "$0")/lab.sh"
[ $# -ge 5 ] || die "usage: members.sh DIRECTORY VERSION NEXT METASTORE COMPANION..."
directory="$1" version="$2" next="$3" metastore="$4"; shift 4
binaries="$("$here/build.sh")"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
mkdir "$scratch"/{next,never-ready,crashing}

# Building a second binary would take minutes. Instead, the version string in the binary is replaced by one of the same length.
[ ${#next} -eq ${#version} ] || die "$next must have the same length as $version to be patched into the binary"
strip --strip-debug -o "$scratch/crashing/served" "$metastore"
LC_ALL=C sed "s/${version//./\\.}/$next/g" "$scratch/crashing/served" >"$scratch/next/metastore"

cp "$binaries/init" "$scratch/never-ready/metastore"
cc -Os -static -s -o "$scratch/crashing/metastore" "$here/crashing.c"
"$here/pack.sh" "$directory/next.tar" "metastore:$next" "$scratch/next/metastore" "$@"
"$here/pack.sh" "$directory/never-ready.tar" lab/never-ready:1 "$scratch/never-ready/metastore" "$@"
"$here/pack.sh" "$directory/crashing.tar" lab/crashing:1 "$scratch/crashing/metastore" "$scratch/crashing/served" "$@"
