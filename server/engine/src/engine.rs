//! The interface of a storage engine: reads, writes and snapshots of rows, which are pairs of a key
//! and a value. The crate `mvcc` stores its data through this interface, and the modules `memory`
//! and `rocks` implement it.
//!
//! The trait has only what `mvcc` needs, and does not follow RocksDB's interface. Batches are
//! atomic and become durable at `flush`, not before. An engine needs no log of its own, because a
//! member applies the lost changes from the raft log again after a crash.

use std::ops::ControlFlow;
use std::str::FromStr;
use std::time::Duration;

use crate::{Batch, Error, Keyspace, Locality};

/// The implementation of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Stores the data on disk, in RocksDB.
    RocksDb,
    /// Keeps the data in memory and writes all of it to disk at each flush.
    Memory,
}

impl Kind {
    /// Returns the name that is used in flags, in the FORMAT file and in logs.
    pub fn name(self) -> &'static str {
        match self {
            Kind::RocksDb => "rocksdb",
            Kind::Memory => "memory",
        }
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "rocksdb" => Ok(Kind::RocksDb),
            "memory" => Ok(Kind::Memory),
            _ => Err(format!("unknown storage engine {name:?}")),
        }
    }
}

/// Resource limits of an engine.
#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum memory of RocksDB's write buffers and block cache together. The memory engine
    /// ignores this limit.
    pub memory_budget_bytes: usize,
    /// Maximum disk bandwidth of RocksDB's flushes and compactions together; 0 for no limit.
    pub background_bytes_per_second: u64,
    /// The maximum number of SST files that RocksDB keeps open.
    pub open_files: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            memory_budget_bytes: 64 << 20,
            background_bytes_per_second: 256 << 20,
            open_files: 512,
        }
    }
}

/// The function that a scan calls with the key and value of each row. It breaks to stop the scan.
pub type RowVisitor<'a> = &'a mut (dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a);

/// Reads rows from the current state of an engine, or from an [`EngineSnapshot`].
pub trait ReadRows {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error>;

    /// Returns the values of `keys`, in their order, all from the same point in time. `keys` must
    /// be in ascending order.
    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error>;

    /// Visits the rows with `from <= key < to` in ascending order until `visit` breaks, all from
    /// the same point in time. If `to` is None, there is no upper bound. No lock is held while
    /// `visit` runs.
    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error>;
}

/// An immutable view of the engine at one point in time. The engine retains all data that was
/// replaced since then, so drop it soon.
pub trait EngineSnapshot: ReadRows + Send + Sync {}

/// The rows that can still be read from the files of an engine that may be corrupt.
pub struct SalvagedRows {
    /// A read can fail although other rows are readable.
    pub rows: Box<dyn EngineSnapshot>,
    /// For each keyspace, in the order of `Keyspace::ALL`: whether a successful read returns
    /// exactly what the engine had. If not, rows can be missing or outdated although no read fails.
    pub is_complete: [bool; 3],
    /// If the files contain a transaction whose last part is missing (see [`Engine::write_part`]),
    /// this is its first key in the keyspaces `Record` and `Meta`. The rows from this key on are
    /// not committed.
    pub uncommitted_from: Option<Vec<u8>>,
}

/// The progress of [`Engine::reclaim_space`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReclaimProgress {
    /// Number of key ranges that are complete.
    pub done: u64,
    /// Number of all key ranges.
    pub total: u64,
}

/// The rows in the files of the keyspace `Record`, including deleted ones whose space is not
/// reclaimed yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredRecords {
    pub rows: u64,
    /// Size of their values before compression.
    pub value_bytes: u64,
    /// Size of the files of all keyspaces.
    pub file_bytes: u64,
}

/// An ordered key-value engine. Every call may block on disk I/O, so asynchronous tasks must not
/// call it directly.
pub trait Engine: ReadRows + Send + Sync + 'static {
    /// Applies `batch` atomically. Readers see the changes when it returns; they are durable after
    /// the next [`Engine::flush`]. After a crash the engine contains a prefix of the written
    /// batches, which includes at least those that were written before the last successful flush.
    fn write(&self, batch: &Batch) -> Result<(), Error>;

    /// Writes one part of a transaction that is too large for one batch. Readers, and snapshots
    /// from [`Engine::snapshot`], see the rows of a part when this returns.
    /// [`Engine::committed_snapshot`], and the engine after a crash, contain all parts or none: the
    /// last part commits the transaction.
    ///
    /// A part may only put rows into the keyspaces `Record` and `Meta`, with keys greater than all
    /// existing ones; the last part may also change the keyspace `System`. Only one thread may
    /// write parts. Other threads may call `write` at the same time with changes that do not depend
    /// on the transaction; the memory engine makes those changes durable only together with the
    /// transaction. After an error, the caller must write the same part again.
    fn write_part(&self, batch: &Batch, is_last: bool) -> Result<(), Error>;

    /// Makes all batches durable that were written before this call, and all transactions whose
    /// last part was written. Does not block readers and writers. After an error, for example a
    /// full disk, no data is lost and the call can be repeated.
    fn flush(&self) -> Result<(), Error>;

    /// Returns approximately how many bytes a [`Engine::flush`] would write now. The caller uses
    /// this number to decide how often to flush, because the memory engine writes its whole state
    /// each time.
    fn estimated_flush_bytes(&self) -> u64;

    /// Returns a snapshot of the current state, including the parts of an unfinished transaction.
    fn snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error>;

    /// Returns a snapshot of the current state without transactions whose last part is missing.
    fn committed_snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error>;

    /// Releases the disk space of deleted rows, one key range at a time, while reads and writes
    /// continue. Calls `progress` after each range. If `progress` breaks, the work stops, and the
    /// finished ranges stay reclaimed.
    fn reclaim_space(
        &self,
        progress: &dyn Fn(ReclaimProgress) -> ControlFlow<()>,
    ) -> Result<(), Error>;

    /// Verifies the checksums of about `max_bytes` of the files, without filling a cache. Returns
    /// whether the scrub has reached the end of the files. The caller starts with an empty
    /// `position`, and each call advances it. Any value of `position` is valid, even one from
    /// another engine.
    ///
    /// # Errors
    /// After [`Error::Corrupt`], the same call fails as long as the damaged file is in use. The
    /// memory engine replaces that file at its next flush.
    fn scrub(&self, position: &mut Vec<u8>, max_bytes: u64) -> Result<bool, Error>;

    /// If a read has found corruption since the last call, returns its place as a `position` for
    /// [`Engine::scrub`]. One call of `scrub` from that position and without a limit finds the same
    /// corruption.
    fn take_corrupt_read(&self) -> Option<Vec<u8>> {
        None
    }

    /// Opens the files that no read has needed yet, up to [`Options::open_files`], so that they
    /// stay readable if they are deleted.
    fn open_files(&self) {}

    /// Returns whether the directory was deleted, moved or replaced. If so, a flush could overwrite
    /// the files of another engine.
    fn is_gone(&self) -> bool;

    /// Keeps the engine from deleting files, and from flushing when it is dropped. The caller uses
    /// this once `is_gone` is true. Reads continue, and the engine may stay open until the process
    /// ends.
    fn abandon_directory(&self) {}

    /// Returns the total size of the engine's files.
    fn disk_bytes(&self) -> u64;

    /// Returns an estimate of the records in the files. Returns `None` if the engine cannot tell,
    /// or if each of its flushes drops all deleted rows.
    fn stored_records(&self) -> Option<StoredRecords> {
        None
    }

    /// Returns the bytes of memory that the engine uses.
    fn memory_bytes(&self) -> u64;

    /// Replaces [`Options::memory_budget_bytes`], if the engine has such a limit.
    fn set_memory_budget(&self, _bytes: usize) {}

    /// Returns how many writes were delayed or blocked since the engine was opened, because its
    /// flushes or its own compactions of files were too slow.
    fn stalls(&self) -> u64;

    /// Returns the total duration of all [`Engine::stalls`].
    fn stall_time(&self) -> Duration;

    fn kind(&self) -> Kind;
}
