//! Removes superseded revisions in the background.
//!
//! The changes since the last compaction give the keys that can have garbage. The index returns their superseded
//! versions and removes them, then the engine deletes their rows. Each step is small. The total cost depends on the
//! number of writes since the last compaction, not on the size of the store.
//!
//! A deletion at the compaction revision stays in the engine until the next compaction, for watchers that start there.
//! The index does not need it.
//!
//! Guarantees: if the process crashes at any point, the repeated compaction removes the rest. To ensure this, rows are
//! deleted in the order of a key's revisions, and only after the engine contains the compaction revision. Does not
//! depend on: the component that requested the compaction.

mod change_scan;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_blocking::Condvar;
use metastore_engine::{Batch, Keyspace};
use parking_lot::Mutex;

use crate::compaction_hashes::{CompactionHash, CompactionHashes, HashCompleteness};
use crate::index::Version;
use crate::revision::Revision;
use crate::shared::{Index, StoreInner};
use crate::{Error, human_size};
use change_scan::ChangeScan;

/// The key of the compaction revision in `System`. The value has 8 bytes, big-endian.
pub(crate) const SCHEDULED_REVISION_KEY: &[u8] = b"mvcc/compaction/scheduled";
/// The key of the last finished compaction's revision in `System`. The value has 8 bytes, big-endian.
pub(crate) const FINISHED_REVISION_KEY: &[u8] = b"mvcc/compaction/finished";

/// Number of keys that are cleaned up per lock of the index.
const KEYS_PER_LOCK: usize = 4;
/// Number of versions that are removed per lock of the index.
const VERSIONS_PER_LOCK: usize = 64;
/// Delay before a failed step is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type DoneCallback = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct CompactorState {
    scheduled: i64,
    /// The checkpoint that must be in the engine before the compaction starts.
    checkpoint: u64,
    finished: i64,
    stop: bool,
    waiting: Vec<(i64, DoneCallback)>,
    /// Whether the previous compaction was finished when the current one was scheduled.
    is_previous_finished: bool,
    /// The hashes of finished compactions that were not interrupted and did not start before the end of the previous
    /// one.
    hashes: CompactionHashes,
    /// The last error since the last finished compaction.
    last_error: Option<Error>,
}

/// The scheduled compaction and its progress.
#[derive(Default)]
pub(crate) struct Compactor {
    state: Mutex<CompactorState>,
    changed: Condvar,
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

    pub(crate) fn on_done(&self, revision: i64, done: DoneCallback) {
        let mut state = self.state.lock();
        if state.finished < revision && !state.stop {
            state.waiting.push((revision, done));
            return;
        }
        drop(state);
        done();
    }

    /// Returns the number of removed revisions.
    pub(crate) fn removed(&self) -> u64 {
        self.removed.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.changed.notify_all();
    }

    fn is_stopped(&self) -> bool {
        self.state.lock().stop
    }

    /// Returns the next task: the finished and the scheduled revision, and the checkpoint to wait for. Returns `None`
    /// when the store stops.
    fn next(&self) -> Option<(i64, i64, u64)> {
        let mut state = self.state.lock();
        while state.scheduled <= state.finished && !state.stop {
            self.changed.wait(&mut state);
        }
        (!state.stop).then_some((state.finished, state.scheduled, state.checkpoint))
    }

    /// Records that a compaction failed partway. It will be finished, but its hash is lost.
    fn record_interruption(&self, error: Error) {
        let mut state = self.state.lock();
        state.is_previous_finished = false;
        state.last_error = Some(error);
    }

    /// Returns the last error of the current compaction, if there was one. The compaction retries after errors.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.state.lock().last_error.clone()
    }

    /// Sleeps between two steps. Returns false if the store stops.
    fn sleep_unless_stopped(&self, pause: Duration) -> bool {
        let mut state = self.state.lock();
        let deadline = Instant::now() + pause;
        while !state.stop && Instant::now() < deadline {
            self.changed.wait_until(&mut state, deadline);
        }
        !state.stop
    }

    /// Returns the hash at `revision` if one of the last compactions finished there. Waits if the next compaction is
    /// just completing that hash.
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

    fn unfinished_hash(&self) -> Option<CompactionHash> {
        self.state.lock().hashes.last_incomplete()
    }

    fn finish_hash(&self, hash: Option<u32>) {
        self.state.lock().hashes.complete_last(hash);
        self.changed.notify_all();
    }

    fn finish(&self, revision: i64, hash: CompactionHash) {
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

/// Runs the compaction thread.
pub(crate) fn run(shared: &StoreInner) {
    while let Some((finished, scheduled, checkpoint)) = shared.compaction.next() {
        if !shared.persister.wait_for_checkpoint(checkpoint) {
            return;
        }
        finish_last_hash(shared);
        let stopped = || shared.compaction.is_stopped();
        shared
            .pins
            .wait_until_unpinned(scheduled, shared.options.pin_timeout, stopped);
        match compact(shared, finished, scheduled) {
            Ok(CompactionOutcome::Done(hash)) => shared.compaction.finish(scheduled, hash),
            Ok(CompactionOutcome::Stopped) => return,
            Err(error) => {
                tracing::error!(%error, "compaction failed; retrying");
                shared.compaction.record_interruption(error);
                if !shared.compaction.sleep_unless_stopped(RETRY_INTERVAL) {
                    return;
                }
            }
        }
    }
}

/// Completes the hash of the last compaction before the next one removes some of its rows. This reads the whole store;
/// above `Options::hashed_bytes` the hash is dropped instead.
fn finish_last_hash(shared: &StoreInner) {
    let Some(last) = shared.compaction.unfinished_hash() else {
        return;
    };
    let is_small = shared.index.read().logical_bytes() <= shared.options.hashed_bytes;
    let hash = is_small.then(|| shared.complete_hash(last));
    let hash = hash.transpose().unwrap_or_else(|error| {
        tracing::warn!(%error, revision = last.revision, "failed to compute the hash at a compaction; it stays unavailable");
        None
    });
    shared.compaction.finish_hash(hash);
}

/// The outcome of a compaction.
enum CompactionOutcome {
    Done(CompactionHash),
    /// The store stops.
    Stopped,
}

/// Compacts the store at `to`. The previous compaction finished at `from`.
fn compact(shared: &StoreInner, from: i64, to: i64) -> Result<CompactionOutcome, Error> {
    tracing::info!(revision = to, "compact tree index");
    let removed_before = shared.compaction.removed();
    let mut changes = ChangeScan::new(from, to, shared.options.compaction_rows);
    // Their events are created from versions that this compaction removes. The engine has them.
    let runs = shared.recent.write().evict_runs(to);
    drop(runs);
    let (since, mut locked) = (Instant::now(), Duration::ZERO);
    let durations = &shared.metrics.durations;
    let hash = shared.hash_before_compaction(from, to)?;
    let mut started = Instant::now();
    while changes.collect(shared)? {
        // Revisions that are not hashed yet must not be removed.
        let below = changes.next.unwrap_or(Revision::start_of(to + 1));
        if !remove_kept_deletions(shared, &changes.kept_deletions) {
            return Ok(CompactionOutcome::Stopped);
        }
        for keys in changes.keys.chunks(KEYS_PER_LOCK) {
            if !remove_garbage(shared, keys, (to, below), &mut locked) {
                return Ok(CompactionOutcome::Stopped);
            }
        }
        durations.compaction_step.observe_millis(started.elapsed());
        if !shared
            .compaction
            .sleep_unless_stopped(shared.options.compaction_pause)
        {
            return Ok(CompactionOutcome::Stopped);
        }
        started = Instant::now();
    }
    let mut batch = Batch::new();
    batch.put(Keyspace::System, FINISHED_REVISION_KEY, &to.to_be_bytes());
    if !write_with_retries(shared, &batch) {
        return Ok(CompactionOutcome::Stopped);
    }
    durations.index_pause.observe_millis(locked);
    durations.compaction.observe_millis(since.elapsed());
    shared.metrics.compaction_finished();
    let bytes = shared.index.read().logical_bytes();
    tracing::info!(
        compact_revision = to,
        took = ?since.elapsed(),
        number_of_keys_compacted = shared.compaction.removed() - removed_before,
        hash,
        current_db_size_bytes = bytes,
        current_db_size = human_size(bytes),
        current_db_size_in_use_bytes = bytes,
        current_db_size_in_use = human_size(bytes),
        "finished scheduled compaction"
    );
    Ok(CompactionOutcome::Done(CompactionHash {
        revision: to,
        previous: from,
        part: hash.map_or(
            HashCompleteness::MissingPrefix(changes.tail, changes.tail_bytes),
            HashCompleteness::Complete,
        ),
    }))
}

/// Deletes the deletions from the engine that the previous compaction kept. Returns false if the store stops.
fn remove_kept_deletions(shared: &StoreInner, deletions: &[(Box<[u8]>, Version)]) -> bool {
    for chunk in deletions.chunks(VERSIONS_PER_LOCK) {
        let mut garbage = Vec::with_capacity(chunk.len());
        {
            let mut index = shared.index.write();
            for (key, deletion) in chunk {
                // If the key was put again before the compaction, the index has all versions, and they are removed
                // together.
                let entry = index.tree.get(key);
                if !entry.is_some_and(|entry| entry.has_version(deletion.revision())) {
                    index.count_removal(deletion);
                    garbage.push(*deletion);
                }
            }
        }
        if !delete_rows(shared, &garbage) {
            return false;
        }
    }
    true
}

/// Removes the garbage of some keys from the index and then from the engine: the versions that a compaction at the
/// first bound does not keep and that were written before the second bound. Adds the time for which the index was
/// locked to `locked`.
fn remove_garbage(
    shared: &StoreInner,
    keys: &[Box<[u8]>],
    bounds: (i64, Revision),
    locked: &mut Duration,
) -> bool {
    let mut garbage = Vec::with_capacity(VERSIONS_PER_LOCK);
    let mut rest = keys;
    while !rest.is_empty() {
        garbage.clear();
        {
            let mut index = shared.index.write();
            let since = Instant::now();
            rest = remove_garbage_batch(&mut index, rest, bounds, &mut garbage);
            *locked += since.elapsed();
        }
        if !delete_rows(shared, &garbage) {
            return false;
        }
    }
    true
}

/// Deletes versions from the engine after they were removed from the index. Returns false if the store stops.
fn delete_rows(shared: &StoreInner, versions: &[Version]) -> bool {
    let mut batch = Batch::new();
    for version in versions {
        let key = version.revision().to_key();
        batch.delete(Keyspace::Record, &key);
        batch.delete(Keyspace::Meta, &key);
    }
    if !batch.is_empty() && !write_with_retries(shared, &batch) {
        return false;
    }
    let removed = &shared.compaction.removed;
    removed.fetch_add(versions.len() as u64, Ordering::Relaxed);
    true
}

/// Cleans up keys until enough versions are removed. Returns the remaining keys.
fn remove_garbage_batch<'k>(
    index: &mut Index,
    keys: &'k [Box<[u8]>],
    bounds: (i64, Revision),
    garbage: &mut Vec<Version>,
) -> &'k [Box<[u8]>] {
    for (at, key) in keys.iter().enumerate() {
        let Some(entry) = index.tree.get_mut(key) else {
            continue;
        };
        let remaining = VERSIONS_PER_LOCK.saturating_sub(garbage.len());
        let first = garbage.len();
        let is_drained = remaining > 0 && entry.drain_garbage(bounds, remaining, garbage);
        if is_drained && entry.is_garbage(bounds) {
            if entry.current.main < bounds.0 {
                garbage.push(entry.current);
            }
            index.remove_key(key);
        }
        for version in &garbage[first..] {
            index.count_removal(version);
        }
        if !is_drained {
            return &keys[at..];
        }
    }
    &[]
}

fn write_with_retries(shared: &StoreInner, batch: &Batch) -> bool {
    while let Err(error) = shared.engine.write(batch) {
        tracing::error!(%error, "failed to delete compacted revisions; retrying");
        shared.compaction.state.lock().last_error = Some(error.into());
        if !shared.compaction.sleep_unless_stopped(RETRY_INTERVAL) {
            return false;
        }
    }
    true
}
