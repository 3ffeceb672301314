//! The options with which the RocksDB engine opens its database. They are tuned for rows that are
//! appended in order, rarely read and never overwritten. A compaction is here RocksDB's merging of
//! its SST files, and a tombstone is its entry for a deleted row.
//!
//! Memtables and block cache share the memory budget. Background work is limited in threads and
//! bandwidth. The limits at which RocksDB itself blocks writes are set high. The engine instead
//! makes a write wait for a flush if the memtables have nearly used up the budget.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, LogLevel, Options as Rocks,
    WriteBufferManager,
};

use crate::{Keyspace, Options};

/// The memory budget divided by this number is the size of one column family's memtable. A flush
/// starts when one memtable reaches that size, or when all of them together reach twice that size.
/// After a full disk, RocksDB resumes only when the disk has room for one such memtable.
const WRITE_BUFFER_SHARE: usize = 4;

/// The memtables of a small database are flushed earlier: when they reach the size of its SST files
/// divided by this number, but not below [`MIN_FLUSH_BYTES`]. So a small database needs less
/// memory, and still has few files.
const SST_BYTES_PER_MEMTABLE_BYTE: u64 = 8;
const MIN_FLUSH_BYTES: usize = 6 << 20;
/// Memtables allocate memory in blocks of this size, and a whole block counts as used.
const ARENA_BLOCK_BYTES: usize = 256 << 10;

/// Number of memtables per column family at which RocksDB blocks writes. The engine makes writes
/// wait earlier, at [`max_memtable_bytes`].
const WRITE_BUFFERS: i32 = 16;

/// Number of level 0 files that trigger a compaction. Appended rows do not overlap, so RocksDB only
/// moves their files. Merging tombstones with the rows that they delete costs less in larger
/// batches.
const LEVEL0_COMPACTION_TRIGGER: u32 = 8;
/// Number of level 0 files that trigger a compaction of the keyspace `Record`. Its tombstones are
/// scattered, so that a compaction rewrites nearly all values of the next level. Level 0 is also
/// compacted when it has [`LEVEL_BYTES`], which limits the disk space that the delay costs.
const RECORD_LEVEL0_COMPACTION_TRIGGER: u32 = 32;

/// Number of level 0 files at which RocksDB slows writes down. It is high, because files that do
/// not overlap are cheap to read.
const LEVEL0_SLOWDOWN: i32 = 400;
const LEVEL0_STOP: i32 = 800;

/// Records are read individually, and reading a block of this size takes a third of the time of a
/// block of 16 KiB. The rows of the other keyspaces are scanned, so their blocks are larger.
const RECORD_BLOCK_BYTES: usize = 4 << 10;
const BLOCK_BYTES: usize = 16 << 10;

/// Size of an SST file after a compaction.
pub(super) const TARGET_SST_BYTES: usize = 32 << 20;
const COMPACTION_BYTES: u64 = 256 << 20;
const LEVEL_BYTES: u64 = 256 << 20;

/// The bits of the Bloom filter for each row. With ten bits, one lookup in a hundred reads a file
/// that does not contain the key.
const FILTER_BITS: f64 = 10.0;

/// Number of written bytes after which the write-back to the disk starts.
const BYTES_PER_SYNC: u64 = 512 << 10;

const INFO_LOG_BYTES: usize = 1 << 20;
const MANIFEST_BYTES: usize = 16 << 20;

/// The rate limiter grants the bandwidth in ten portions per second. One portion in ten is offered
/// to compactions first, and the others to flushes first.
const RATE_REFILL_MICROS: i64 = 100_000;
const RATE_FAIRNESS: i32 = 10;

/// Creates the object that limits the memory of the memtables, charges it to `cache` and triggers
/// flushes.
pub(super) fn write_buffer_manager(options: &Options, cache: &Cache) -> WriteBufferManager {
    let bytes = flush_bytes(options, 0);
    // With `false`, the object does not block writes at its limit.
    WriteBufferManager::new_write_buffer_manager_with_cache(bytes, false, cache.clone())
}

/// Returns the size of all memtables at which a flush starts, in a database with `sst_bytes`.
pub(super) fn flush_bytes(options: &Options, sst_bytes: u64) -> usize {
    let bytes = usize::try_from(sst_bytes / SST_BYTES_PER_MEMTABLE_BYTE).unwrap_or(usize::MAX);
    bytes
        .max(MIN_FLUSH_BYTES)
        .min(2 * write_buffer_bytes(options))
}

/// Returns the memtable size at which a write waits for a flush.
pub(super) fn max_memtable_bytes(options: &Options) -> usize {
    3 * write_buffer_bytes(options)
}

pub(super) fn db_options(options: &Options, memtables: &WriteBufferManager) -> Rocks {
    // RocksDB would preallocate 35 MiB for each table, and btrfs never frees the unused part. The
    // option has no setter, so it is parsed from a string. That must come first, because parsing
    // returns new options without the shared objects that were set before.
    let mut rocks = Rocks::default()
        .get_options_from_string("allow_fallocate=false")
        .expect("RocksDB knows this option");
    rocks.create_if_missing(true);
    rocks.create_missing_column_families(true);
    rocks.set_atomic_flush(true);
    rocks.set_paranoid_checks(true);

    rocks.set_write_buffer_manager(memtables);
    rocks.set_max_open_files(i32::try_from(options.open_files).unwrap_or(i32::MAX));
    // Each shard of the table cache closes files when it reaches its own share of the limit, so
    // there are only two shards.
    rocks.set_table_cache_num_shard_bits(1);
    rocks.set_skip_stats_update_on_db_open(true);
    // RocksDB aborts the process if it cannot start a thread, and a running member opens a database
    // for each raft snapshot that it receives. So no further threads are used for opening files.
    rocks.set_max_file_opening_threads(1);

    // There is only one writer, and its rows are in order, so the memtable finds the insert
    // position immediately.
    rocks.set_allow_concurrent_memtable_write(false);
    rocks.set_enable_write_thread_adaptive_yield(false);

    // One flush and one compaction can run at a time. Their threads have normal priority, because
    // readers wait for locks that these threads hold. Their disk bandwidth is limited instead.
    rocks.set_max_background_jobs(2);
    rocks.set_avoid_unnecessary_blocking_io(true);
    rocks.set_bytes_per_sync(BYTES_PER_SYNC);
    let rate = i64::try_from(options.background_bytes_per_second).unwrap_or(i64::MAX);
    if rate > 0 {
        rocks.set_ratelimiter(rate, RATE_REFILL_MICROS, RATE_FAIRNESS);
    }

    rocks.set_log_level(LogLevel::Warn);
    rocks.set_max_log_file_size(INFO_LOG_BYTES);
    rocks.set_keep_log_file_num(2);
    rocks.set_stats_dump_period_sec(0);
    rocks.set_stats_persist_period_sec(0);
    rocks.set_max_manifest_file_size(MANIFEST_BYTES);
    rocks
}

pub(super) fn cf_options(options: &Options, cache: &Cache, space: Keyspace) -> Rocks {
    let mut rocks = Rocks::default();
    rocks.set_write_buffer_size(write_buffer_bytes(options));
    rocks.set_arena_block_size(ARENA_BLOCK_BYTES.min(write_buffer_bytes(options) / 8));
    rocks.set_max_write_buffer_number(WRITE_BUFFERS);

    rocks.set_block_based_table_factory(&block_based_options(cache, space));
    rocks.set_compression_type(DBCompressionType::Lz4);
    rocks.set_target_file_size_base(TARGET_SST_BYTES as u64);
    rocks.set_max_bytes_for_level_base(LEVEL_BYTES);
    rocks.set_max_compaction_bytes(COMPACTION_BYTES);
    rocks.set_level_compaction_dynamic_level_bytes(true);
    // Nearly all requested rows exist, so the last level needs no filters.
    rocks.set_optimize_filters_for_hits(true);

    rocks.set_level_zero_file_num_compaction_trigger(level0_trigger(options, space).cast_signed());
    rocks.set_level_zero_slowdown_writes_trigger(LEVEL0_SLOWDOWN);
    rocks.set_level_zero_stop_writes_trigger(LEVEL0_STOP);
    // With 0, RocksDB neither slows down nor stops writes because compactions are behind.
    rocks.set_soft_pending_compaction_bytes_limit(0);
    rocks.set_hard_pending_compaction_bytes_limit(0);
    rocks
}

fn level0_trigger(options: &Options, space: Keyspace) -> u32 {
    match space {
        // A scan opens all files of level 0 at once, so their number must stay well below the limit
        // of open files.
        Keyspace::Record => (options.open_files / 4)
            .clamp(LEVEL0_COMPACTION_TRIGGER, RECORD_LEVEL0_COMPACTION_TRIGGER),
        Keyspace::Meta | Keyspace::System => LEVEL0_COMPACTION_TRIGGER,
    }
}

/// Returns the options of the default column family, which contains at most one row (see `parts`).
pub(super) fn default_cf_options() -> Rocks {
    let mut rocks = Rocks::default();
    rocks.set_write_buffer_size(64 << 10);
    rocks
}

fn write_buffer_bytes(options: &Options) -> usize {
    options.memory_budget_bytes / WRITE_BUFFER_SHARE
}

/// Returns the options of SST files. Their indexes are partitioned and cached, so that memory usage
/// does not grow with the store.
fn block_based_options(cache: &Cache, space: Keyspace) -> BlockBasedOptions {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(cache);
    tables.set_block_size(match space {
        Keyspace::Record => RECORD_BLOCK_BYTES,
        Keyspace::Meta | Keyspace::System => BLOCK_BYTES,
    });
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    if space == Keyspace::Record {
        tables.set_bloom_filter(FILTER_BITS, false);
        tables.set_partition_filters(true);
    }
    tables.set_cache_index_and_filter_blocks(true);
    tables.set_cache_index_and_filter_blocks_with_high_priority(true);
    tables.set_pin_top_level_index_and_filter(true);
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memtables_grow_with_the_database_within_the_budget() {
        let mib = |budget: usize, sst: u64| {
            let options = Options {
                memory_budget_bytes: budget << 20,
                ..Options::default()
            };
            flush_bytes(&options, sst << 20) >> 20
        };
        assert_eq!([0, 80, 50_000].map(|sst| mib(64, sst)), [6, 10, 32]);
        assert_eq!(mib(4, 0), 2);
    }
}
