//! Keeps the pinned state, which is the snapshot of the engine that this member sends to followers.
//!
//! While a state is pinned, the engine keeps all rows that were replaced since, and the log keeps
//! all later entries. So the state is released when no transfer can need it any more. A transfer
//! begins only with the state in this cache, because only for that state the log is retained and a
//! transfer can be resumed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_engine::{EngineSnapshot, Keyspace};
use openraft::LogIdOptionExt;
use parking_lot::Mutex;

use crate::types::SnapshotMeta;

/// How long a state is kept for an interrupted transfer to resume.
const SNAPSHOT_TTL: Duration = Duration::from_secs(300);
/// How long a state without a transfer can be reused. Transfers to an unreachable member are
/// retried continuously, and should not each pin a new state.
const MAX_REUSE_AGE: Duration = Duration::from_secs(10);
/// How long the log after a state is retained after its last transfer. By then the leader knows the
/// follower's progress.
const LOG_RETENTION_AFTER_TRANSFER: Duration = Duration::from_secs(30);

/// The first row of a chunk.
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
    /// The known starts of chunks, at which a transfer can resume. The list grows as transfers read
    /// on, so its length also shows how far any of them has come.
    pub(super) starts: Mutex<Vec<ChunkStart>>,
}

#[derive(Default)]
struct SnapshotUse {
    transfers: usize,
    /// When the last transfer ended that counts as a use of the state. A transfer counts if it was
    /// the first, advanced further than all earlier ones, or succeeded.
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

    /// Returns the engine's snapshot. Hold the lock for one chunk at a time, because other
    /// transfers may read as well.
    pub(super) fn view(&self) -> parking_lot::MutexGuard<'_, Box<dyn EngineSnapshot>> {
        self.view.lock()
    }

    /// Returns whether a transfer is reading the state, or has done so within the last `within`.
    fn is_used(&self, within: Duration) -> bool {
        let usage = self.usage.lock();
        usage.transfers > 0 || usage.last.is_some_and(|last| last.elapsed() < within)
    }

    /// Returns the index of the first log entry that the state lacks.
    fn next_index(&self) -> u64 {
        self.meta.last_log_id.next_index()
    }
}

/// A transfer in progress. After it is dropped, the state is kept for a while so that the transfer
/// can resume. A retry without progress does not extend that time, because a receiver can reject
/// the state again and again.
pub(super) struct TransferGuard {
    pinned: Arc<PinnedSnapshot>,
    /// The number of known chunk starts when the transfer began.
    known_starts: usize,
}

impl TransferGuard {
    /// Ends a transfer whose state the receiver has installed.
    pub(super) fn succeed(self) {
        self.pinned.usage.lock().last = Some(Instant::now());
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let has_advanced = self.pinned.starts.lock().len() > self.known_starts;
        let mut usage = self.pinned.usage.lock();
        usage.transfers -= 1;
        if has_advanced || usage.last.is_none() {
            usage.last = Some(Instant::now());
        }
    }
}

#[derive(Default)]
pub(crate) struct SnapshotCache(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    pinned: Option<Arc<PinnedSnapshot>>,
    /// The index after the last entry whose purge has been requested. openraft may purge it much
    /// later.
    purge_end: u64,
}

impl Contents {
    fn reusable(&self) -> Option<&Arc<PinnedSnapshot>> {
        self.pinned.as_ref().filter(|pinned| {
            let is_recent = pinned.is_used(SNAPSHOT_TTL) || pinned.since.elapsed() < MAX_REUSE_AGE;
            is_recent && self.purge_end <= pinned.next_index()
        })
    }
}

impl SnapshotCache {
    /// Returns the pinned state if a transfer can start or resume with it, which requires that the
    /// log keeps all later entries.
    pub(crate) fn reusable(&self) -> Option<Arc<PinnedSnapshot>> {
        self.0.lock().reusable().cloned()
    }

    /// Stores a state. If no transfer uses it, [`Self::expire`] removes it after [`MAX_REUSE_AGE`].
    pub(crate) fn set(&self, pinned: Arc<PinnedSnapshot>) {
        self.0.lock().pinned = Some(pinned);
    }

    pub(crate) fn clear(&self) {
        self.0.lock().pinned = None;
    }

    /// Releases the state if no transfer can start or resume with it. To be called regularly.
    pub(crate) fn expire(&self) {
        let mut contents = self.0.lock();
        contents.pinned = contents.reusable().cloned();
    }

    /// Begins a transfer of `pinned`. Returns none if that state is no longer reusable.
    pub(super) fn begin_transfer(&self, pinned: &Arc<PinnedSnapshot>) -> Option<TransferGuard> {
        let contents = self.0.lock();
        let pinned = contents.reusable().filter(|own| own.id == pinned.id)?;
        pinned.usage.lock().transfers += 1;
        let known_starts = pinned.starts.lock().len();
        Some(TransferGuard {
            pinned: pinned.clone(),
            known_starts,
        })
    }

    /// Lets `select_end` select the index after the last entry to purge, while no transfer can
    /// begin, and returns that index. `select_end` gets the index of the first entry that the
    /// receiver of a transfer will need, if there is a transfer.
    pub(crate) fn plan_purge(&self, select_end: impl FnOnce(Option<u64>) -> u64) -> u64 {
        let mut contents = self.0.lock();
        let transferred = contents
            .reusable()
            .filter(|pinned| pinned.is_used(LOG_RETENTION_AFTER_TRANSFER));
        let end = select_end(transferred.map(|pinned| pinned.next_index()));
        contents.purge_end = contents.purge_end.max(end);
        end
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

    fn cache_with_state() -> (SnapshotCache, Arc<PinnedSnapshot>) {
        let cache = SnapshotCache::default();
        let state = pinned(&Batch::new());
        cache.set(state.clone());
        (cache, state)
    }

    /// Plans a purge of the entries before 100, apart from those that a transfer needs.
    fn plan_long_purge(cache: &SnapshotCache) -> u64 {
        cache.plan_purge(|needed| needed.unwrap_or(100))
    }

    #[test]
    fn retains_no_log_without_a_transfer() {
        let (cache, _state) = cache_with_state();
        assert!(cache.reusable().is_some());
        assert_eq!(plan_long_purge(&cache), 100);
    }

    #[test]
    fn keeps_the_snapshot_during_and_after_a_transfer() {
        let (cache, state) = cache_with_state();
        let transfer = cache.begin_transfer(&state).expect("reusable");
        assert_eq!(plan_long_purge(&cache), 8);
        drop(transfer);
        cache.expire();
        assert_eq!(plan_long_purge(&cache), 8);
        assert!(cache.begin_transfer(&state).is_some());
    }

    /// Returns the end of a purge after a retry, which begins when the first transfer no longer
    /// retains the log.
    fn purge_after_retry(end: impl FnOnce(TransferGuard)) -> u64 {
        let (cache, state) = cache_with_state();
        state.usage.lock().last = Instant::now().checked_sub(LOG_RETENTION_AFTER_TRANSFER);
        end(cache.begin_transfer(&state).expect("reusable"));
        plan_long_purge(&cache)
    }

    #[test]
    fn a_retry_retains_the_log_only_if_it_advances_or_succeeds() {
        assert_eq!(purge_after_retry(drop), 100);
        assert_eq!(purge_after_retry(TransferGuard::succeed), 8);
        let advance = |transfer: TransferGuard| {
            let (space, key) = (Keyspace::ALL[0], Vec::new());
            transfer
                .pinned
                .starts
                .lock()
                .push(ChunkStart { space, key });
        };
        assert_eq!(purge_after_retry(advance), 8);
    }

    #[test]
    fn a_snapshot_without_its_following_log_is_not_reused() {
        let (cache, state) = cache_with_state();
        let _transfer = cache.begin_transfer(&state).expect("reusable");
        cache.plan_purge(|_| 9);
        assert!(cache.reusable().is_none());
        assert!(cache.begin_transfer(&state).is_none());
    }

    #[test]
    fn no_transfer_begins_with_a_snapshot_that_was_released_or_replaced() {
        let (cache, state) = cache_with_state();
        cache.clear();
        assert!(cache.begin_transfer(&state).is_none());
        cache.set(pinned(&Batch::new()));
        assert!(cache.begin_transfer(&state).is_none());
    }
}
