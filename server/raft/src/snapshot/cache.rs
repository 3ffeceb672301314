//! The pinned state that is sent to other members.
//!
//! While a state is pinned, the engine keeps all replaced rows, and the log all later entries. So it is released when
//! no transfer can need it any more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_engine::{EngineSnapshot, Keyspace};
use parking_lot::Mutex;

use crate::types::SnapshotMeta;

/// How long a state is kept for an interrupted transfer to resume.
const SNAPSHOT_TTL: Duration = Duration::from_secs(300);
/// How long a state without a transfer can be reused. Transfers to an unreachable member are retried continuously.
const MAX_REUSE_AGE: Duration = Duration::from_secs(10);
/// How long the log after a state is retained after its last transfer. By then the leader knows the follower's
/// progress.
const LOG_RETENTION_AFTER_TRANSFER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ChunkStart {
    pub(super) space: Keyspace,
    pub(super) key: Vec<u8>,
}

/// A pinned state, which can be sent to several members.
pub(crate) struct PinnedSnapshot {
    pub(crate) id: u64,
    pub(crate) meta: SnapshotMeta,
    pub(crate) engine: &'static str,
    since: Instant,
    view: Mutex<Box<dyn EngineSnapshot>>,
    usage: Mutex<SnapshotUse>,
    /// The known starts of chunks, at which a transfer can resume.
    pub(super) starts: Mutex<Vec<ChunkStart>>,
}

#[derive(Default)]
struct SnapshotUse {
    transfers: usize,
    last: Option<Instant>,
}

impl PinnedSnapshot {
    pub(crate) fn new(
        meta: SnapshotMeta,
        engine: &'static str,
        view: Box<dyn EngineSnapshot>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id: rand::random(),
            meta,
            engine,
            since: Instant::now(),
            view: Mutex::new(view),
            usage: Mutex::default(),
            starts: Mutex::default(),
        })
    }

    /// Returns the engine's snapshot. Hold the lock for one chunk at a time, because other transfers may read as well.
    pub(super) fn view(&self) -> parking_lot::MutexGuard<'_, Box<dyn EngineSnapshot>> {
        self.view.lock()
    }

    /// Returns whether a transfer is reading the state, or was within `within`.
    fn is_used(&self, within: Duration) -> bool {
        let usage = self.usage.lock();
        usage.transfers > 0 || usage.last.is_some_and(|last| last.elapsed() < within)
    }

    fn index(&self) -> Option<u64> {
        self.meta.last_log_id.map(|id| id.index)
    }
}

/// A transfer in progress. After it is dropped, the state is kept for a while so that the transfer can resume.
pub(super) struct TransferGuard(Arc<PinnedSnapshot>);

impl TransferGuard {
    pub(super) fn begin(pinned: Arc<PinnedSnapshot>) -> Self {
        pinned.usage.lock().transfers += 1;
        Self(pinned)
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut usage = self.0.usage.lock();
        usage.transfers -= 1;
        usage.last = Some(Instant::now());
    }
}

/// Returns the index of the last purged log entry.
type PurgedIndex = Box<dyn Fn() -> Option<u64> + Send + Sync>;

pub(crate) struct SnapshotCache {
    current: Mutex<Option<Arc<PinnedSnapshot>>>,
    purged: PurgedIndex,
}

impl SnapshotCache {
    /// `purged` returns the index of the last purged log entry.
    pub(crate) fn new(purged: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Self {
        Self {
            current: Mutex::default(),
            purged: Box::new(purged),
        }
    }

    /// Returns the pinned state if a transfer can start or resume with it, which requires that the log still contains
    /// all later entries.
    pub(crate) fn reusable(&self) -> Option<Arc<PinnedSnapshot>> {
        let current = self.current.lock().clone()?;
        let log_continues = (self.purged)() <= current.index();
        let is_recent = current.is_used(SNAPSHOT_TTL) || current.since.elapsed() < MAX_REUSE_AGE;
        (log_continues && is_recent).then_some(current)
    }

    /// Stores a state. If no transfer uses it, the next [`Self::expire`] removes it.
    pub(crate) fn set(&self, pinned: Arc<PinnedSnapshot>) {
        *self.current.lock() = Some(pinned);
    }

    pub(crate) fn clear(&self) {
        *self.current.lock() = None;
    }

    /// Releases the state if no transfer needs it. To be called regularly.
    pub(crate) fn expire(&self) {
        self.current.lock().take_if(|pinned| {
            !pinned.is_used(SNAPSHOT_TTL) && pinned.since.elapsed() > MAX_REUSE_AGE
        });
    }

    /// Returns the index of the first log entry that the receiver of a transfer will need.
    pub(crate) fn first_needed_index(&self) -> Option<u64> {
        let current = self.current.lock();
        let pinned = current
            .as_ref()
            .filter(|pinned| pinned.is_used(LOG_RETENTION_AFTER_TRANSFER))?;
        Some(pinned.index().map_or(0, |index| index + 1))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use metastore_engine::{Batch, Kind, Options};

    use super::*;
    use crate::types::log_id;

    /// Pins a state at index 7 that contains these rows.
    pub(crate) fn pinned(rows: &Batch) -> Arc<PinnedSnapshot> {
        let directory = tempfile::tempdir().expect("a directory");
        let engine = metastore_engine::open(Kind::Memory, directory.path(), Options::default());
        let engine = engine.expect("an engine");
        if !rows.is_empty() {
            engine.write(rows).expect("written");
        }
        let view = engine.snapshot().expect("a view");
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(1, 7)),
            ..SnapshotMeta::default()
        };
        PinnedSnapshot::new(meta, "memory", view)
    }

    #[test]
    fn retains_no_log_without_a_transfer() {
        let snapshot_cache = SnapshotCache::new(|| None);
        assert!(snapshot_cache.reusable().is_none());
        snapshot_cache.set(pinned(&Batch::new()));
        assert!(snapshot_cache.reusable().is_some());
        assert_eq!(snapshot_cache.first_needed_index(), None);
    }

    #[test]
    fn keeps_the_snapshot_during_and_after_a_transfer() {
        let snapshot_cache = SnapshotCache::new(|| Some(7));
        let state = pinned(&Batch::new());
        snapshot_cache.set(state.clone());
        let transfer = TransferGuard::begin(state);
        assert_eq!(snapshot_cache.first_needed_index(), Some(8));
        drop(transfer);
        snapshot_cache.expire();
        assert!(snapshot_cache.reusable().is_some());
        assert_eq!(snapshot_cache.first_needed_index(), Some(8));
    }

    #[test]
    fn a_snapshot_without_its_following_log_is_not_reused() {
        let snapshot_cache = SnapshotCache::new(|| Some(8));
        let state = pinned(&Batch::new());
        snapshot_cache.set(state.clone());
        let _transfer = TransferGuard::begin(state);
        assert!(snapshot_cache.reusable().is_none());
    }
}
