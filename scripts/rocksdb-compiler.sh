#!/usr/bin/env bash
# The C++ compiler of RocksDB's build. That build spends most of its time on headers and templates that all sources share, so this
# script compiles a group of sources as one, like RocksDB's own `make unity.a`. The first source of a group yields the object of
# the group, the others an empty one.
set -euo pipefail

GROUP_SIZE=28
# The sources that MetaStore does not call; the linker reports it if one is needed. The crate has the version in another file.
UNUSED='^utilities/(agg_merge|backup|blob_db|cache_dump|cassandra|checkpoint|copy_engine|debug|env_mirror|fault_injection'
UNUSED+='|leveldb_options|option_change_migration|persistent_cache|secondary_index|simulator_cache|sorted_run_builder'
UNUSED+='|transactions/(lock|optimistic|pessimistic|transaction_|write_))'
UNUSED+='|^(db/experimental|db/repair|table/sst_file_dumper|test_util/transaction_test_util|tools/|util/build_version)'
# May have arguments, as CXX may everywhere.
read -ra compiler <<<"${ROCKSDB_CXX:-g++}"

# Cargo runs this in the crate's folder, whose list of sources is the one that is being worked through.
source="${!#}"
if ! grep -qxF -- "${source#rocksdb/}" rocksdb_lib_sources.txt 2>/dev/null; then exec "${compiler[@]}" "$@"; fi

group="$(grep -Ev "$UNUSED" rocksdb_lib_sources.txt | awk -v source="${source#rocksdb/}" -v size="$GROUP_SIZE" '
  (NR - 1) % size == 0 { wanted = $1 == source }
  wanted { print "#include \"rocksdb/" $1 "\"" }')"
exec "${compiler[@]}" "${@:1:$#-1}" -x c++ - <<<"$group"
