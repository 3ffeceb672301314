//! The memory engine, one of the two implementations of [`Engine`]. Each keyspace is a
//! copy-on-write tree in memory, and each flush writes all rows to one new file, the dump.
//!
//! A batch is applied under a lock, which reads of a single row take as well. Longer reads,
//! snapshots and flushes work on a clone of the three trees. A clone only increments the reference
//! counts of their roots, so these calls never block writers.

mod dump;
mod keyspaces;
mod leaf;
mod tree;

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

use crate::directory::{self, Directory};
use crate::{
    Batch, Engine, EngineSnapshot, Error, Keyspace, Kind, Locality, ReadRows, ReclaimProgress,
    RowVisitor,
};
pub(crate) use dump::salvage;
use keyspaces::Keyspaces;

/// An engine in memory. The module documentation describes the cost of its calls.
pub(crate) struct MemoryEngine {
    directory: Directory,
    spaces: RwLock<Keyspaces>,
    /// The state before the first part of the open transaction, if there is one (see
    /// [`Engine::write_part`]). A thread that needs both locks takes that of `spaces` first.
    committed: Mutex<Option<Keyspaces>>,
    flushed: Mutex<LastDump>,
}

/// What the engine knows about its newest dump.
#[derive(Default)]
struct LastDump {
    /// The number in the name of the dump; 0 if there is no dump yet.
    generation: u64,
    /// The value of [`Keyspaces::batches`], which counts the applied batches, for the state in the
    /// dump. As long as the current state has the same value, a flush has nothing to write.
    batches: u64,
    /// The offset at which the scrub continues.
    scrubbed: u64,
    /// Whether the scrub has found the dump corrupt. The next flush then replaces the dump even if
    /// no row has changed.
    is_corrupt: bool,
}

/// Returns whether the directory has more than one dump, so that opening the engine would delete
/// some.
pub(crate) fn has_older_dumps(path: &Path) -> Result<bool, Error> {
    Ok(dump::generations(path)?.len() > 1)
}

/// Returns the rows of the newest dump, without opening the engine.
pub(crate) fn read(path: &Path) -> Result<Box<dyn EngineSnapshot>, Error> {
    Ok(Box::new(dump::read_newest(path)?))
}

impl MemoryEngine {
    /// Loads the newest dump in `path`. Starts with an empty state if there is none.
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let directory = Directory::open(path, Kind::Memory)?;
        let (generation, spaces) = dump::read(directory.path())?;
        Ok(Self {
            directory,
            spaces: RwLock::new(spaces),
            committed: Mutex::new(None),
            flushed: Mutex::new(LastDump {
                generation,
                ..LastDump::default()
            }),
        })
    }

    fn snapshot_spaces(&self) -> Keyspaces {
        self.spaces.read().clone()
    }

    /// Returns a snapshot without the rows of a transaction that is not committed.
    fn snapshot_committed_spaces(&self) -> Keyspaces {
        let spaces = self.spaces.read();
        let committed = self.committed.lock().clone();
        committed.unwrap_or_else(|| spaces.clone())
    }

    /// Returns the sum over all trees of the number that `of` selects from a tree's sizes.
    fn sum(&self, of: impl Fn(tree::Size) -> usize) -> u64 {
        let spaces = self.spaces.read();
        spaces.trees.iter().map(|tree| of(tree.size()) as u64).sum()
    }
}

impl ReadRows for MemoryEngine {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.spaces.read().get(space, key)
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        self.snapshot_spaces().get_many(space, keys, locality)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        self.snapshot_spaces().scan(space, from, to, visit)
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: &Batch) -> Result<(), Error> {
        self.spaces.write().apply(batch);
        Ok(())
    }

    fn write_part(&self, batch: &Batch, is_last: bool) -> Result<(), Error> {
        let mut spaces = self.spaces.write();
        let mut committed = self.committed.lock();
        if committed.is_none() {
            *committed = Some(spaces.clone());
        }
        spaces.apply(batch);
        if is_last {
            *committed = None;
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        let mut flushed = self.flushed.lock();
        let spaces = self.snapshot_committed_spaces();
        if spaces.batches == flushed.batches && !flushed.is_corrupt {
            return Ok(());
        }
        dump::write(self.directory.path(), flushed.generation + 1, &spaces)?;
        *flushed = LastDump {
            generation: flushed.generation + 1,
            batches: spaces.batches,
            ..LastDump::default()
        };
        Ok(())
    }

    fn estimated_flush_bytes(&self) -> u64 {
        self.sum(|size| size.live)
    }

    fn snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        Ok(Box::new(self.snapshot_spaces()))
    }

    fn committed_snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        Ok(Box::new(self.snapshot_committed_spaces()))
    }

    fn reclaim_space(
        &self,
        progress: &dyn Fn(ReclaimProgress) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        // A new dump contains no deleted rows, so a flush is all that is needed.
        self.flush()?;
        let _ = progress(ReclaimProgress { done: 1, total: 1 });
        Ok(())
    }

    /// Ignores the caller's position and keeps its own, because an offset is valid only in one
    /// dump.
    fn scrub(&self, _: &mut Vec<u8>, max_bytes: u64) -> Result<bool, Error> {
        // There is nothing to verify without a dump, or while a flush holds the lock and replaces
        // it.
        let Some(mut last) = self.flushed.try_lock().filter(|last| last.generation > 0) else {
            return Ok(true);
        };

        let result = dump::verify(
            self.directory.path(),
            last.generation,
            &mut last.scrubbed,
            max_bytes,
        );
        last.is_corrupt |= result.as_ref().is_err_and(Error::is_corruption);
        result
    }

    fn is_gone(&self) -> bool {
        self.directory.is_gone()
    }

    fn disk_bytes(&self) -> u64 {
        directory::file_bytes(self.directory.path())
    }

    fn memory_bytes(&self) -> u64 {
        self.sum(|size| size.allocated)
    }

    fn stalls(&self) -> u64 {
        0
    }

    fn stall_time(&self) -> Duration {
        Duration::ZERO
    }

    fn kind(&self) -> Kind {
        Kind::Memory
    }
}
