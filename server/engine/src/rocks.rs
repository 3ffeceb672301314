//! The RocksDB engine, one of the two implementations of [`Engine`]. It has one column family for
//! each keyspace, flushes them atomically, and does not use RocksDB's write-ahead log.
//!
//! A flush writes the memtables of all column families, and one manifest record adds all new files.
//! Therefore the files always contain complete batches.
//!
//! If the disk is full, `write` and `flush` fail until disk space is available again. RocksDB
//! checks that every five seconds, and no data is lost. All other errors of a write or sync are
//! final: every later `write` and `flush` fails, and only reads still work. The process must
//! restart, because changes that were not flushed are lost.
//!
//! In this module and its submodules, a compaction is RocksDB's merging of its SST files. It is
//! unrelated to the compaction of revisions.

mod database;
pub(crate) mod offline;
mod options;
mod parts;
mod read;
mod reclaim;
mod scrub;
mod sst_merger;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rocksdb::{
    Cache, DB, DEFAULT_COLUMN_FAMILY_NAME, WriteBatch, WriteBufferManager, WriteOptions, properties,
};

use crate::batch::Operation;
use crate::directory::{self, Directory};
use crate::{
    Batch, Engine, EngineSnapshot, Error, Keyspace, Kind, Locality, Options, ReadRows,
    ReclaimProgress, RowVisitor, StoredRecords,
};
use database::{
    CURRENT, DB_SUBDIRECTORY, Database, column_family, column_family_name, flush, storage_error,
};
use parts::Parts;
use read::{RocksReader, RocksSnapshot};
use sst_merger::SstMerger;

/// Maximum number of bytes that RocksDB adds to an operation: kind, column family and two lengths.
const OPERATION_OVERHEAD: usize = 16;

/// An engine in RocksDB. The module documentation describes its guarantees.
pub(crate) struct RocksEngine {
    database: Arc<Database>,
    cache: Cache,
    /// Limits the memory of all memtables together, and starts a flush when they reach that limit.
    memtables: WriteBufferManager,
    options: Mutex<Options>,
    write_options: WriteOptions,
    /// Number of writes that waited for a flush.
    waits: AtomicU64,
    waited_nanos: AtomicU64,
    merger: SstMerger,
    /// The transaction that [`Engine::write_part`] is writing, if there is one.
    parts: Parts,
    /// The last result of [`Engine::stored_records`].
    stored_records: Mutex<StoredRecords>,
    /// Whether [`Engine::abandon_directory`] was called.
    is_abandoned: AtomicBool,
}

impl RocksEngine {
    /// Opens the database in `path` and creates it if it does not exist.
    pub(crate) fn open(path: &Path, options: &Options) -> Result<Self, Error> {
        let directory = Directory::open(path, Kind::RocksDb)?;
        let folder = directory.path().join(DB_SUBDIRECTORY);

        let cache = Cache::new_lru_cache(options.memory_budget_bytes);
        let memtables = options::write_buffer_manager(options, &cache);
        let settings = options::db_options(options, &memtables);
        let families = Keyspace::ALL
            .map(|space| {
                (
                    column_family_name(space),
                    options::cf_options(options, &cache, space),
                )
            })
            .into_iter()
            .chain([(DEFAULT_COLUMN_FAMILY_NAME, options::default_cf_options())]);

        let db = DB::open_cf_with_opts(&settings, &folder, families)
            .map_err(|error| offline::open_error(&folder, error))?;
        // The subdirectory may be new, and RocksDB does not sync its parent.
        directory::sync(directory.path())?;
        parts::roll_back(&db, &directory)?;

        let mut write_options = WriteOptions::default();
        write_options.disable_wal(true);
        let database = Arc::new(Database {
            db,
            directory,
            corrupt_read: Mutex::default(),
        });
        let merger = SstMerger::new(Arc::clone(&database));
        Ok(Self {
            database,
            cache,
            memtables,
            options: Mutex::new(options.clone()),
            write_options,
            waits: AtomicU64::new(0),
            waited_nanos: AtomicU64::new(0),
            merger,
            parts: Parts::default(),
            stored_records: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
        })
    }

    fn db(&self) -> &DB {
        &self.database.db
    }

    fn reader(&self) -> RocksReader<'_> {
        RocksReader {
            db: self.db(),
            corrupt_read: Some(&self.database.corrupt_read),
            snapshot: None,
        }
    }

    fn encode(&self, batch: &Batch) -> WriteBatch {
        let [record, meta, system] = Keyspace::ALL.map(|space| column_family(self.db(), space));
        let family = |space| match space {
            Keyspace::Record => record,
            Keyspace::Meta => meta,
            Keyspace::System => system,
        };

        let size = batch.byte_len() + batch.len() * OPERATION_OVERHEAD;
        let mut encoded = WriteBatch::with_capacity_bytes(size);
        for operation in batch.operations() {
            match operation {
                Operation::Put { space, key, value } => encoded.put_cf(family(space), key, value),
                Operation::Delete { space, key } => encoded.delete_cf(family(space), key),
                Operation::DeleteRange { space, from, to } if from < to => {
                    encoded.delete_range_cf(family(space), from, to);
                }
                // An empty range deletes nothing.
                Operation::DeleteRange { .. } => {}
            }
        }
        encoded
    }

    /// Adapts the size at which the memtables are flushed to the current size of the database.
    fn resize_memtables(&self) {
        let sst_bytes = self.sum(properties::LIVE_SST_FILES_SIZE);
        self.memtables
            .set_buffer_size(options::flush_bytes(&self.options.lock(), sst_bytes));
    }

    /// Prepares a write: adapts the size of the memtables to that of the database, and flushes them
    /// first if they have nearly used up the memory budget.
    fn wait_for_memory(&self) -> Result<(), Error> {
        let used = self.memtables.get_usage();
        let max_bytes = options::max_memtable_bytes(&self.options.lock());
        if used > self.memtables.get_buffer_size() / 2 {
            self.resize_memtables();
        }

        // `used` includes memtables that are already flushed but still used by a scan, so the size
        // of the unflushed ones is checked too.
        if used < max_bytes || self.estimated_flush_bytes() < max_bytes as u64 {
            return Ok(());
        }

        self.waits.fetch_add(1, Ordering::Relaxed);
        let since = Instant::now();
        let result = self.flush();
        let nanos = u64::try_from(since.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.waited_nanos.fetch_add(nanos, Ordering::Relaxed);
        result
    }

    /// Returns the error because of which RocksDB rejects writes, if there is one. An empty write
    /// reveals it. `flush` checks this first, because a flush in that state would block RocksDB's
    /// own thread that waits for free disk space.
    fn check_background_error(&self) -> Result<(), Error> {
        self.db()
            .write_opt(WriteBatch::default(), &self.write_options)
            .map_err(|error| storage_error("flush", self.db().path(), error))
    }

    /// Returns the sum of a property over all column families. Missing values count as 0.
    fn sum(&self, property: &properties::PropName) -> u64 {
        let value = |space| {
            self.db()
                .property_int_value_cf(column_family(self.db(), space), property)
        };
        Keyspace::ALL
            .into_iter()
            .filter_map(|space| value(space).ok().flatten())
            .sum()
    }
}

impl ReadRows for RocksEngine {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.reader().get(space, key)
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        self.reader().get_many(space, keys, locality)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        self.reader().scan(space, from, to, visit)
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: &Batch) -> Result<(), Error> {
        self.wait_for_memory()?;
        self.db()
            .write_opt(self.encode(batch), &self.write_options)
            .map_err(|error| storage_error("write", self.db().path(), error))
    }

    fn write_part(&self, batch: &Batch, is_last: bool) -> Result<(), Error> {
        self.wait_for_memory()?;
        let mut encoded = self.encode(batch);
        // The first part opens the transaction. Every part then gets a row from which the next
        // start can tell whether the transaction was finished (see `parts`).
        self.parts.begin(&self.database, batch)?;
        self.parts.mark(&mut encoded, is_last);
        self.db()
            .write_opt(encoded, &self.write_options)
            .map_err(|error| storage_error("write", self.db().path(), error))?;

        if is_last {
            self.parts.commit();
            // As long as a transaction in parts is not durable, the directory has a format version
            // that older binaries refuse. This flush restores the former version. The part counts
            // as written even if the flush fails, and the next flush tries again.
            let _ = self.flush();
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        self.check_background_error()?;
        // `committed` names the finished transaction in parts that this flush makes durable, if
        // there is one. It must be read before the flush starts.
        let committed = self.parts.committed();
        flush(self.db())?;
        self.parts.flushed(committed, &self.database.directory);
        self.merger.on_flush();
        Ok(())
    }

    fn estimated_flush_bytes(&self) -> u64 {
        self.sum(properties::CUR_SIZE_ALL_MEM_TABLES)
    }

    fn snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        if self.is_abandoned.load(Ordering::Relaxed) {
            // Dropping a snapshot can start a compaction, which must not run in an abandoned
            // directory. `abandon_directory` does not disable compactions itself, because RocksDB
            // then tries to write an OPTIONS file, and that would make a deletion of the directory
            // fail if it is still in progress.
            for family in Keyspace::ALL.map(|space| column_family(self.db(), space)) {
                let _ = self
                    .db()
                    .set_options_cf(family, &[("disable_auto_compactions", "true")]);
            }
        }
        Ok(Box::new(RocksSnapshot::of(&self.database)))
    }

    fn committed_snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        match self.parts.committed_snapshot() {
            Some(view) => Ok(Box::new(view)),
            None => self.snapshot(),
        }
    }

    fn reclaim_space(
        &self,
        progress: &dyn Fn(ReclaimProgress) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self.flush()?;
        reclaim::reclaim(self.db(), progress)?;
        sst_merger::merge_small_ssts(self.db(), &|| false);
        Ok(())
    }

    fn scrub(&self, position: &mut Vec<u8>, max_bytes: u64) -> Result<bool, Error> {
        scrub::verify(self.db(), position, max_bytes)
    }

    fn take_corrupt_read(&self) -> Option<Vec<u8>> {
        self.database.corrupt_read.lock().take()
    }

    fn open_files(&self) {
        let open_files = self.options.lock().open_files;
        self.reader().open_tables(open_files as usize);
    }

    fn is_gone(&self) -> bool {
        // Every database has the file `CURRENT`. Without it, the content of the directory was
        // deleted.
        let is_emptied = matches!(self.db().path().join(CURRENT).try_exists(), Ok(false));
        is_emptied || self.database.directory.is_gone()
    }

    fn abandon_directory(&self) {
        let _ = self.db().disable_file_deletions();
        self.is_abandoned.store(true, Ordering::Relaxed);
        // RocksDB flushes when it is closed, which could overwrite the files of another engine at
        // this path. The leaked reference keeps it open until the process ends.
        std::mem::forget(Arc::clone(&self.database));
    }

    fn disk_bytes(&self) -> u64 {
        directory::file_bytes(self.database.directory.path())
            + directory::file_bytes(self.db().path())
    }

    fn stored_records(&self) -> Option<StoredRecords> {
        let file_bytes = self.sum(properties::LIVE_SST_FILES_SIZE);
        let mut last = self.stored_records.lock();
        // To measure the records, RocksDB reads from each file that is not open. That is slow in a
        // large database, so the result is reused until the size has changed by 1 %.
        if file_bytes.abs_diff(last.file_bytes) > file_bytes / 100 {
            *last = reclaim::measure_records(self.db(), file_bytes)?;
        }
        Some(*last)
    }

    fn memory_bytes(&self) -> u64 {
        // The memory of the cache includes the memtables.
        self.cache.get_usage() as u64 + self.sum(properties::ESTIMATE_TABLE_READERS_MEM)
    }

    /// Resizes the cache and the total of all memtables. The maximum size of a single column
    /// family's memtable stays as it is, because RocksDB would write a file to change it.
    fn set_memory_budget(&self, bytes: usize) {
        self.options.lock().memory_budget_bytes = bytes;
        self.cache.clone().set_capacity(bytes);
        self.resize_memtables();
    }

    fn stalls(&self) -> u64 {
        let stalls = |space| {
            let stats = self.db().property_value_cf(
                column_family(self.db(), space),
                "rocksdb.cf-write-stall-stats",
            );
            stats.ok().flatten().map_or(0, |text| count_stalls(&text))
        };
        let waits = self.waits.load(Ordering::Relaxed);
        waits + Keyspace::ALL.into_iter().map(stalls).sum::<u64>()
    }

    fn stall_time(&self) -> Duration {
        let waited = Duration::from_nanos(self.waited_nanos.load(Ordering::Relaxed));
        let stats = self.db().property_value(properties::DBSTATS);
        waited
            + stats
                .ok()
                .flatten()
                .map_or(Duration::ZERO, |text| time_stalled(&text))
    }

    fn kind(&self) -> Kind {
        Kind::RocksDb
    }
}

/// Parses the duration in `Cumulative stall: 01:02:3.500 H:M:S, 0.1 percent`: hours, minutes,
/// seconds.
fn time_stalled(stats: &str) -> Duration {
    let line = stats
        .lines()
        .find_map(|line| line.strip_prefix("Cumulative stall: "));
    let time = line
        .and_then(|line| line.split(' ').next())
        .unwrap_or_default();
    let seconds = time.split(':').try_fold(0.0, |sum, part| {
        part.parse::<f64>().ok().map(|number| sum * 60.0 + number)
    });
    Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default()
}

/// Parses the numbers of delays and stops in `Write Stall (count): …, total-delays: 1, total-stops:
/// 2`.
fn count_stalls(stats: &str) -> u64 {
    stats
        .split([',', '\n'])
        .filter_map(|part| part.trim().split_once(": "))
        .filter(|(name, _)| name.ends_with("total-delays") || name.ends_with("total-stops"))
        .filter_map(|(_, count)| count.parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_include_delays_and_stops() {
        let text = "Write Stall (count): l0-file-count-limit-delays: 9, memtable-limit-stops: 1, \
                    total-delays: 3, total-stops: 4\n";
        assert_eq!(count_stalls(text), 7);
        assert_eq!(count_stalls(""), 0);
    }

    #[test]
    fn parses_the_stall_time() {
        let text = "Cumulative WAL: 0 writes\nCumulative stall: 01:02:3.500 H:M:S, 0.1 percent\n";
        assert_eq!(time_stalled(text), Duration::from_millis(3_723_500));
        assert_eq!(time_stalled(""), Duration::ZERO);
    }

    #[test]
    fn tables_are_not_preallocated() {
        let folder = tempfile::tempdir().unwrap();
        let _engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        let files = std::fs::read_dir(folder.path().join(DB_SUBDIRECTORY)).unwrap();
        let mut paths = files.map(|file| file.unwrap().path());
        let options = paths.find(|path| path.to_string_lossy().contains("/OPTIONS-"));
        let options = std::fs::read_to_string(options.unwrap()).unwrap();
        assert!(options.contains("allow_fallocate=false"), "{options}");
    }

    #[test]
    fn rocksdb_has_the_required_properties() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        for space in Keyspace::ALL {
            let family = column_family(engine.db(), space);
            let stats = engine
                .db()
                .property_value_cf(family, "rocksdb.cf-write-stall-stats")
                .unwrap()
                .unwrap();
            assert!(stats.contains("total-delays: 0"), "{stats}");
            assert!(stats.contains("total-stops: 0"), "{stats}");
            let stats = engine.db().property_value(properties::DBSTATS);
            let stats = stats.unwrap().unwrap();
            assert!(
                stats.contains("Cumulative stall: 00:00:0.000 H:M:S"),
                "{stats}"
            );
            for property in [
                properties::CUR_SIZE_ALL_MEM_TABLES,
                properties::ESTIMATE_TABLE_READERS_MEM,
                properties::BACKGROUND_ERRORS,
            ] {
                let value = engine.db().property_int_value_cf(family, property);
                assert!(value.unwrap().is_some(), "{property:?}");
            }
        }
    }

    #[test]
    fn tombstones_of_many_flushes_rewrite_the_records_once() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        let mut tombstones = Vec::new();
        for round in 0..32u8 {
            let mut batch = Batch::new();
            batch.delete(Keyspace::Record, &[round]);
            batch.put(Keyspace::Record, &[round + 1], b"value");
            engine.write(&batch).unwrap();
            engine.flush().unwrap();
            let options = rocksdb::WaitForCompactOptions::default();
            engine.db().wait_for_compact(&options).unwrap();
            let tables = engine.db().live_files().unwrap();
            tombstones.push(tables.iter().map(|table| table.num_deletions).sum::<u64>());
        }
        assert_eq!(tombstones[30..], [31, 0]);
    }

    #[test]
    fn the_cache_and_the_memtables_follow_a_changed_budget() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        let keys = || (0..1000u64).map(u64::to_be_bytes);
        let mut batch = Batch::new();
        for key in keys() {
            batch.put(Keyspace::Record, &key, &[7; 4096]);
        }
        engine.write(&batch).unwrap();
        engine.flush().unwrap();
        // Flushed memtables count as cached until another thread frees them.
        drop(engine);
        let engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        let cached_with = |budget| {
            engine.set_memory_budget(budget);
            for key in keys() {
                engine.get(Keyspace::Record, &key).unwrap().unwrap();
            }
            engine.cache.get_usage()
        };
        assert!(cached_with(128 << 20) > 3 << 20);
        assert_eq!(engine.memtables.get_buffer_size(), 6 << 20);
        assert!(cached_with(1 << 20) < 2 << 20);
        assert_eq!(engine.memtables.get_buffer_size(), 512 << 10);
    }

    #[test]
    fn merges_small_ssts_of_many_flushes() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &Options::default()).unwrap();
        for main in 0..96u64 {
            let mut batch = Batch::new();
            for space in Keyspace::ALL {
                batch.put(space, &main.to_be_bytes(), &[7; 300]);
            }
            engine.write(&batch).unwrap();
            engine.flush().unwrap();
        }
        // The merger ignores level 0, and RocksDB moves files out of it in the background.
        let options = rocksdb::WaitForCompactOptions::default();
        engine.db().wait_for_compact(&options).unwrap();
        sst_merger::merge_small_ssts(engine.db(), &|| false);
        let tables = engine.db().live_files().unwrap().len();
        assert!(tables < 3 * 32, "{tables} tables");
        for space in Keyspace::ALL {
            let mut rows = 0;
            let result = engine.scan(space, &[], None, &mut |_, _| {
                rows += 1;
                ControlFlow::Continue(())
            });
            result.unwrap();
            assert_eq!(rows, 96);
        }
    }
}
