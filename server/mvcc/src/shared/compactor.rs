//! The schedule, the progress and the hashes of a store's compactions. The writer schedules a
//! compaction here, the thread in `compaction.rs` takes and executes it, and requests wait here for
//! its end or look up its hash.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_blocking::Condvar;
use parking_lot::Mutex;

use crate::Error;
use crate::compaction_hashes::{CompactionHash, CompactionHashes, HashCompleteness};

type DoneCallback = Box<dyn FnOnce() + Send>;

/// A compaction that the thread has to execute.
pub(crate) struct CompactionTask {
    /// The revision of the last finished compaction.
    pub(crate) finished: i64,
    /// The revision at which to compact.
    pub(crate) scheduled: i64,
    /// The number of the checkpoint, that is, the persister's batch of changes, that writes
    /// `scheduled` to the engine. The compaction starts only after it is written.
    pub(crate) checkpoint: u64,
}

#[derive(Default)]
struct CompactorState {
    /// The revision of the newest scheduled compaction.
    scheduled: i64,
    /// The checkpoint of the persister that writes `scheduled` to the engine. The compaction starts
    /// only after that.
    checkpoint: u64,
    /// The revision of the last finished compaction.
    finished: i64,
    stop: bool,
    /// The callbacks of [`Compactor::on_done`], each with the revision for which it waits.
    waiting: Vec<(i64, DoneCallback)>,
    /// Whether the previous compaction was finished when the current one was scheduled. It is also
    /// false after an interruption, and for a compaction that resumes after a restart. The hash of
    /// a compaction is kept only if this is true. Otherwise the compaction may not have read the
    /// same records as on other members, because some were already removed, or because it does the
    /// work of two compactions.
    is_previous_finished: bool,
    /// The hashes of finished compactions that were not interrupted and did not start before the
    /// end of the previous one.
    hashes: CompactionHashes,
    /// The last error since the last finished compaction.
    last_error: Option<Error>,
}

#[derive(Default)]
pub(crate) struct Compactor {
    state: Mutex<CompactorState>,
    changed: Condvar,
    /// The number of revisions that compactions have removed.
    removed: AtomicU64,
}

impl Compactor {
    /// Creates the state after the store was opened. An unfinished compaction resumes.
    pub(crate) fn resume_from(scheduled: i64, finished: i64) -> Self {
        if scheduled > finished {
            tracing::info!(
                scheduled_compact_revision = scheduled,
                "resume scheduled compaction"
            );
        }
        Self {
            state: Mutex::new(CompactorState {
                scheduled,
                finished,
                ..CompactorState::default()
            }),
            ..Self::default()
        }
    }

    /// Schedules a compaction. It starts after the engine contains `checkpoint`.
    pub(crate) fn schedule(&self, revision: i64, checkpoint: u64) {
        let mut state = self.state.lock();
        state.is_previous_finished = state.scheduled <= state.finished;
        state.scheduled = revision;
        state.checkpoint = checkpoint;
        self.changed.notify_all();
    }

    pub(crate) fn is_done(&self, revision: i64) -> bool {
        self.state.lock().finished >= revision
    }

    /// Calls `done` when the compaction at `revision` has finished; at once if it already has, or
    /// if the store is stopped. A stopped store resumes the compaction when it is opened again.
    /// etcd, too, reports success for a physical compaction that its stop has interrupted
    /// (`compact` in `server/storage/mvcc/kvstore.go`).
    pub(crate) fn on_done(&self, revision: i64, done: DoneCallback) {
        let mut state = self.state.lock();
        if state.finished < revision && !state.stop {
            state.waiting.push((revision, done));
            return;
        }
        drop(state);
        done();
    }

    pub(crate) fn removed(&self) -> u64 {
        self.removed.load(Ordering::Relaxed)
    }

    pub(crate) fn count_removed(&self, revisions: u64) {
        self.removed.fetch_add(revisions, Ordering::Relaxed);
    }

    /// Records an error after which the step is repeated.
    pub(crate) fn record_error(&self, error: Error) {
        self.state.lock().last_error = Some(error);
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.changed.notify_all();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stop
    }

    /// Waits until a compaction is scheduled, and returns it. Returns `None` when the store stops.
    pub(crate) fn next(&self) -> Option<CompactionTask> {
        let mut state = self.state.lock();
        while state.scheduled <= state.finished && !state.stop {
            self.changed.wait(&mut state);
        }
        (!state.stop).then_some(CompactionTask {
            finished: state.finished,
            scheduled: state.scheduled,
            checkpoint: state.checkpoint,
        })
    }

    /// Records that a compaction failed partway. It will be finished, but its hash is lost.
    pub(crate) fn record_interruption(&self, error: Error) {
        let mut state = self.state.lock();
        state.is_previous_finished = false;
        state.last_error = Some(error);
    }

    /// Returns the last error of the current compaction, if there was one. The compaction retries
    /// after errors.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.state.lock().last_error.clone()
    }

    /// Sleeps between two steps. Returns false if the store stops.
    pub(crate) fn sleep_unless_stopped(&self, pause: Duration) -> bool {
        let mut state = self.state.lock();
        let deadline = Instant::now() + pause;
        while !state.stop && Instant::now() < deadline {
            self.changed.wait_until(&mut state, deadline);
        }
        !state.stop
    }

    /// Returns the hash at `revision` if one of the last compactions finished there. The hash of
    /// the last one can be incomplete, and the caller then hashes the older records itself. But if
    /// the next compaction is already scheduled, it may remove these records. So this waits until
    /// the thread has completed or dropped the hash, which it does first.
    pub(crate) fn hash_at(&self, revision: i64) -> Option<CompactionHash> {
        let mut state = self.state.lock();
        loop {
            let hash = state.hashes.get(revision)?;
            if matches!(hash.part, HashCompleteness::Complete(_))
                || state.scheduled == revision
                || state.stop
            {
                return Some(hash);
            }
            self.changed.wait(&mut state);
        }
    }

    /// Returns the revisions for which [`Compactor::hash_at`] returns a hash, newest first.
    pub(crate) fn hashed_revisions(&self) -> Vec<i64> {
        self.state.lock().hashes.revisions()
    }

    pub(crate) fn unfinished_hash(&self) -> Option<CompactionHash> {
        self.state.lock().hashes.last_incomplete()
    }

    /// Completes the hash from [`Compactor::unfinished_hash`], or drops it if `hash` is `None`.
    pub(crate) fn finish_hash(&self, hash: Option<u32>) {
        self.state.lock().hashes.complete_last(hash);
        self.changed.notify_all();
    }

    /// Records the end of a compaction, and calls the callbacks that have waited for it.
    pub(crate) fn finish(&self, revision: i64, hash: CompactionHash) {
        let mut state = self.state.lock();
        state.finished = revision;
        state.last_error = None;
        if state.is_previous_finished {
            state.hashes.add(hash);
        }

        let waiting = std::mem::take(&mut state.waiting);
        let (ready, waiting): (Vec<_>, Vec<_>) = waiting
            .into_iter()
            .partition(|(target, _)| *target <= revision);
        state.waiting = waiting;
        drop(state);

        for (_, callback) in ready {
            callback();
        }
    }
}
