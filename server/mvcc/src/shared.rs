//! The state that the readers, the writer and the two threads of a store share. A [`StoreInner`] is
//! one *content* of the store: everything that belongs to one engine. When a member installs a
//! snapshot, the store gets a new one.
//!
//! Locks are taken in this order: `index`, `recent`, and then the locks inside `cursors`, `pins`
//! and `persister`. The engine and the callbacks are called without these locks.

pub(crate) mod checkpoints;
pub(crate) mod compactor;
pub(crate) mod open_cursors;
pub(crate) mod open_snapshots;

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use metastore_engine::Engine;
use parking_lot::{Mutex, RwLock};

use crate::index::Index;
use crate::metrics::StoreMetrics;
use crate::recent_events::RecentEvents;
use crate::revision_pins::Pins;
use crate::shared::checkpoints::Persister;
use crate::shared::compactor::Compactor;
use crate::shared::open_cursors::OpenCursors;
use crate::{Error, Health, MemorySizes, Options};

type OnCommit = Arc<dyn Fn(i64) + Send + Sync>;
type OnSpaceFreed = Arc<dyn Fn() + Send + Sync>;
type OnHealth = Arc<dyn Fn(&Health) + Send + Sync>;

/// Registered callbacks. They are kept when the store's content is replaced.
#[derive(Default)]
pub(crate) struct Listeners {
    pub(crate) commit: RwLock<Vec<OnCommit>>,
    pub(crate) space_freed: RwLock<Vec<OnSpaceFreed>>,
    pub(crate) health: RwLock<Vec<OnHealth>>,
}

pub(crate) struct StoreInner {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) options: Options,
    /// The sizes from `Store::resize`, which override `options`. They are kept when the content is
    /// replaced. This lock is taken before that of `index`.
    pub(crate) changed_sizes: Arc<Mutex<Option<MemorySizes>>>,
    /// The current value of [`Options::pending_bytes`].
    pub(crate) max_pending_bytes: AtomicUsize,
    /// All keys and their versions.
    pub(crate) index: RwLock<Index>,
    /// The newest events, for watchers and the persister.
    pub(crate) recent: RwLock<RecentEvents>,
    /// The newest committed main revision. It is raised under the write lock of `index`, after its
    /// changes were added to `recent`.
    pub(crate) revision: AtomicI64,
    /// Reads below this revision are rejected; -1 if never compacted. It is raised under the write
    /// lock of `index`.
    pub(crate) compact_revision: AtomicI64,
    /// A copy of the index's size that can be read without a lock. It is set under the write lock
    /// of `index`, at each commit and each step of a compaction.
    pub(crate) committed_bytes: AtomicU64,
    /// The revisions that readers and watchers still need. A compaction waits for them.
    pub(crate) pins: Arc<Pins>,
    /// The open range reads that return their result in parts.
    pub(crate) cursors: OpenCursors,
    /// The earlier contents of the store, which readers may still use.
    pub(crate) replaced: Vec<Weak<StoreInner>>,
    /// The open snapshots of the engine, with an estimate of the old data that they retain.
    pub(crate) snapshots: Arc<open_snapshots::OpenSnapshots>,
    /// The queue of the thread that writes changes to the engine.
    pub(crate) persister: Persister,
    /// The schedule of the thread that executes compactions.
    pub(crate) compaction: Compactor,
    pub(crate) listeners: Arc<Listeners>,
    /// The position in the raft log (see `Writer::set_applied`) that the engine had when this
    /// content was loaded.
    pub(crate) opened_applied: Option<Vec<u8>>,
    /// The number of values that were read from the engine, for a metric.
    pub(crate) engine_reads: AtomicU64,
    pub(crate) metrics: Arc<StoreMetrics>,
}

impl StoreInner {
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    pub(crate) fn compact_revision(&self) -> i64 {
        self.compact_revision.load(Ordering::Acquire)
    }

    pub(crate) fn max_pending_bytes(&self) -> usize {
        self.max_pending_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn compacted_error(&self) -> Error {
        Error::Compacted {
            compact_revision: self.compact_revision(),
        }
    }

    /// Stops the threads and wakes the callers that wait for them.
    pub(crate) fn stop(&self) {
        self.persister.stop();
        self.compaction.stop();
    }

    pub(crate) fn notify_commit(&self, revision: i64) {
        for callback in self.listeners.commit.read().iter() {
            callback(revision);
        }
    }

    /// Updates `committed_bytes`. The caller holds the write lock of the index.
    pub(crate) fn publish_size(&self, index: &Index) {
        self.committed_bytes
            .store(index.logical_bytes(), Ordering::Release);
    }

    pub(crate) fn notify_space_freed(&self) {
        for callback in self.listeners.space_freed.read().iter() {
            callback();
        }
    }

    pub(crate) fn notify_health(&self) {
        let health = self.persister.health();
        for callback in self.listeners.health.read().iter() {
            callback(&health);
        }
    }
}
