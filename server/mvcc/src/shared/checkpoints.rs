//! The queue between the writer and the persister, whose thread is in `persister.rs`.
//!
//! Each call of `Writer::set_applied` adds a *checkpoint*: the changes up to that call, with the
//! *applied value*, which is their position in the raft log. The changes themselves stay in the
//! store's list of recent events, which numbers them, and a checkpoint only names the sequence
//! number at which they end. Small checkpoints are merged while they wait. A *part* is a checkpoint
//! without an applied value, which lets the persister start on a large transaction early.
//!
//! The queue also applies backpressure: the writer waits while too many bytes are pending, that is,
//! not written to the engine yet.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use metastore_blocking::Condvar;
use metastore_engine::{Batch, Operation};
use parking_lot::{Mutex, MutexGuard};

use crate::event::Event;
use crate::{Error, Health, Options};

/// If more bytes are pending, they are written immediately.
const IMMEDIATE_WRITE_BYTES: usize = 512 << 10;
/// Checkpoints are merged until their batch has this size.
pub(crate) const BATCH_BYTES: usize = 2 << 20;
/// Delay before a failed write is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes that a change needs in the engine's batch in addition to its key-value.
const CHANGE_OVERHEAD: usize = 100;

/// The changes that lead to the state at one applied value, or a part of them.
#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    /// Checkpoints are numbered in order. A merged checkpoint has the number of the newest one in
    /// it, and a part has that of the previous checkpoint.
    number: u64,
    /// The checkpoint includes all recent events below this sequence number.
    pub(crate) end: u64,
    /// The changes of the keyspace `System`.
    pub(crate) system: Batch,
    /// The row of `System` that changes with each checkpoint. A merge keeps only its newest value,
    /// whereas `system` keeps all changes.
    pub(crate) running_row: RunningRow,
    /// The applied value; `None` for a part.
    pub(crate) applied: Option<Vec<u8>>,
    /// What the checkpoint counts towards the pending bytes.
    bytes: usize,
    /// The size of the rows that its runs of deletions need in the engine. It is not included in
    /// `bytes`, because these rows need no memory until they are written.
    pub(crate) run_rows: usize,
}

/// A row of `System` that changes with each checkpoint. The name is empty if there is none.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunningRow {
    pub(crate) name: &'static [u8],
    pub(crate) value: Vec<u8>,
}

impl RunningRow {
    pub(crate) fn set(&mut self, name: &'static [u8], value: &[u8]) {
        self.name = name;
        value.clone_into(&mut self.value);
    }
}

/// The sizes of the changes since the last checkpoint.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChangeBytes {
    /// Size of the changes that have events.
    pub(crate) pending: usize,
    /// Memory of the runs of deletions.
    pub(crate) runs: usize,
    /// Size of the rows that the engine will have for these runs.
    pub(crate) run_rows: usize,
}

#[derive(Debug, Default)]
struct PersisterState {
    checkpoints: VecDeque<Checkpoint>,
    /// The number of the newest checkpoint.
    newest_checkpoint: u64,
    /// The number of the newest checkpoint that is in the engine.
    written_checkpoint: u64,
    /// The number of a checkpoint for which a compaction waits. It is written without a delay.
    awaited_checkpoint: u64,
    /// The applied value in the engine.
    applied: Option<Vec<u8>>,
    pending_bytes: usize,
    /// The sum of [`Checkpoint::run_rows`] in the queue. It is not included in `pending_bytes`.
    pending_run_rows: usize,
    /// Whether the thread waits for a notification.
    idle: bool,
    /// Whether a caller waits, so that writes must not be delayed.
    urgent: bool,
    stop: bool,
    /// Whether the thread has ended, so that `checkpoints` has all that the engine lacks.
    has_ended: bool,
    /// The number of failed writes, by which a waiting caller recognises a new failure.
    attempts: u64,
    failure: Option<Error>,
    health: Health,
    counts: PersisterCounters,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PersisterCounters {
    pub(crate) backpressure_waits: u64,
    pub(crate) write_errors: u64,
    pub(crate) pending_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Persister {
    state: Mutex<PersisterState>,
    /// Wakes the thread.
    wakeup: Condvar,
    /// Wakes callers that wait for the thread.
    progress: Condvar,
}

/// Returns the size that a change counts towards the pending bytes.
pub(crate) fn pending_cost(event: &Event) -> usize {
    event.kv.len() + CHANGE_OVERHEAD
}

impl Persister {
    pub(crate) fn new(applied: Option<Vec<u8>>) -> Self {
        Self {
            state: Mutex::new(PersisterState {
                applied,
                ..PersisterState::default()
            }),
            ..Self::default()
        }
    }

    /// Adds a checkpoint with all changes below the sequence number `end`, or merges it into the
    /// last one. `changes` are the sizes of the changes since the previous checkpoint. The rows of
    /// `system` are moved, so it is empty afterwards. Waits while more than `bound` bytes are
    /// pending.
    pub(crate) fn add_checkpoint(
        &self,
        end: u64,
        changes: ChangeBytes,
        system: &mut Batch,
        running_row: &RunningRow,
        applied: &[u8],
        bound: usize,
    ) {
        let bytes = changes.pending + changes.runs + system.byte_len() + applied.len();
        let mut state = self.state.lock();
        state.newest_checkpoint += 1;
        let number = state.newest_checkpoint;
        state.pending_bytes += bytes;
        state.pending_run_rows += changes.run_rows;

        // The new checkpoint is merged into the last one, unless that is a part, or both together
        // would exceed the size of a batch.
        let fits = state.checkpoints.back().is_some_and(|last| {
            let rows = last.run_rows + changes.run_rows;
            last.applied.is_some() && last.bytes + bytes + rows <= BATCH_BYTES
        });
        if !fits {
            state.checkpoints.push_back(Checkpoint::default());
        }
        let last = state.checkpoints.back_mut().expect("there is a checkpoint");
        last.merge(number, end, bytes, system, applied);
        last.running_row.set(running_row.name, &running_row.value);
        last.run_rows += changes.run_rows;

        // The thread is woken if it sleeps on an empty queue, or if it must stop gathering changes
        // because many bytes are pending or a compaction waits. Otherwise it writes after its usual
        // delay.
        if state.idle || state.pending_bytes >= IMMEDIATE_WRITE_BYTES || state.is_awaited() {
            state.idle = false;
            self.wakeup.notify_one();
        }
        if state.pending_bytes > bound {
            self.wait_for_backlog(state, bound);
        }
    }

    /// Adds a part of `bytes`, so that the changes below `end` can be written to the engine before
    /// the next checkpoint is complete. Waits until about one part is pending at most. If the
    /// engine's disk is full, it waits only as long as more than `bound` bytes are pending.
    pub(crate) fn mark_part(&self, end: u64, bytes: usize, options: &Options, bound: usize) {
        let mut state = self.state.lock();
        let number = state.newest_checkpoint;
        state.pending_bytes += bytes;
        state.checkpoints.push_back(Checkpoint {
            number,
            end,
            bytes,
            ..Checkpoint::default()
        });

        state.idle = false;
        state.urgent = true;
        self.wakeup.notify_one();

        while state.pending_bytes > options.part_bytes.max(bytes)
            && !state.stop
            && state.health == Health::Healthy
        {
            self.progress.wait(&mut state);
        }
        if state.pending_bytes > bound {
            self.wait_for_backlog(state, bound);
        }
    }

    /// Returns whether more than `bytes` are pending.
    pub(crate) fn has_pending(&self, bytes: usize) -> bool {
        self.state.lock().pending_bytes > bytes
    }

    /// Returns whether more than `bytes` must still be written to the engine, including the rows of
    /// runs.
    pub(crate) fn has_backlog(&self, bytes: usize) -> bool {
        let state = self.state.lock();
        state.pending_bytes + state.pending_run_rows > bytes
    }

    /// Waits until at most `bound` bytes are pending, or the engine has failed permanently.
    fn wait_for_backlog(&self, mut state: MutexGuard<'_, PersisterState>, bound: usize) {
        state.counts.backpressure_waits += 1;
        state.urgent = true;
        self.wakeup.notify_one();
        tracing::warn!(
            pending_bytes = state.pending_bytes,
            "too many changes are pending; writes wait for the storage engine"
        );
        while state.pending_bytes > bound && !state.stop && !state.health_failed() {
            self.progress.wait(&mut state);
        }
    }

    /// Waits until all existing checkpoints are written to the engine. Returns the applied value in
    /// the engine. Fails if a write fails meanwhile, or if the persister stops.
    pub(crate) fn wait_until_persisted(&self) -> Result<Option<Vec<u8>>, Error> {
        let mut state = self.state.lock();
        let target = state.newest_checkpoint;
        let attempts = state.attempts;
        while state.written_checkpoint < target {
            if state.stop {
                return Err(Error::Stopped);
            }
            // An earlier failure is returned only if it is permanent. Otherwise the next attempt
            // may succeed.
            match &state.failure {
                Some(failure) if state.attempts > attempts || state.health_failed() => {
                    return Err(failure.clone());
                }
                _ => {}
            }

            state.urgent = true;
            self.wakeup.notify_one();
            self.progress.wait(&mut state);
        }
        Ok(state.applied.clone())
    }

    pub(crate) fn next_checkpoint_number(&self) -> u64 {
        self.state.lock().newest_checkpoint + 1
    }

    /// Waits until checkpoint `number` is written to the engine. That checkpoint does not have to
    /// exist yet. Returns false if the persister is stopped first.
    pub(crate) fn wait_for_checkpoint(&self, number: u64) -> bool {
        let mut state = self.state.lock();
        state.awaited_checkpoint = number;
        self.wakeup.notify_one();
        while state.written_checkpoint < number && !state.stop {
            self.progress.wait(&mut state);
        }
        state.written_checkpoint >= number
    }

    pub(crate) fn health(&self) -> Health {
        self.state.lock().health.clone()
    }

    pub(crate) fn counts(&self) -> PersisterCounters {
        let state = self.state.lock();
        PersisterCounters {
            pending_bytes: state.pending_bytes,
            ..state.counts
        }
    }

    /// Stops the thread after the current batch and wakes all waiting callers.
    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.wakeup.notify_all();
        self.progress.notify_all();
    }

    /// Returns the next checkpoint to write. It first waits up to `gather` for more changes to be
    /// merged into it, unless the write is urgent. Returns `None` when the persister stops.
    pub(crate) fn next_checkpoint(&self, gather: Duration) -> Option<Checkpoint> {
        let mut state = self.state.lock();
        while state.checkpoints.is_empty() && !state.stop {
            state.urgent = false;
            state.idle = true;
            self.wakeup.wait(&mut state);
        }
        state.idle = false;

        // The wait for more changes ends early if a writer, a flush or a compaction waits for the
        // engine, if a second checkpoint is queued so that the first cannot grow any more, or if
        // many bytes are pending.
        let deadline = Instant::now() + gather;
        while !state.stop
            && !state.urgent
            && !state.is_awaited()
            && state.checkpoints.len() == 1
            && state.pending_bytes < IMMEDIATE_WRITE_BYTES
        {
            if self.wakeup.wait_until(&mut state, deadline).timed_out() {
                break;
            }
        }
        if state.stop {
            return None;
        }
        state.checkpoints.pop_front()
    }

    /// Records that `checkpoint` is in the engine. Returns true if the health changes.
    pub(crate) fn succeeded(&self, checkpoint: Checkpoint) -> bool {
        let mut state = self.state.lock();
        assert!(
            checkpoint.number >= state.written_checkpoint,
            "invariant violated: the engine gets checkpoint {} after {}",
            checkpoint.number,
            state.written_checkpoint
        );

        state.written_checkpoint = checkpoint.number;
        state.pending_bytes -= checkpoint.bytes;
        state.pending_run_rows -= checkpoint.run_rows;
        if checkpoint.applied.is_some() {
            state.applied = checkpoint.applied;
        }

        state.failure = None;
        self.progress.notify_all();
        std::mem::replace(&mut state.health, Health::Healthy) != Health::Healthy
    }

    /// Records a failed write. Returns true if the health changes.
    pub(crate) fn failed(&self, error: Error) -> bool {
        let health = if error.is_out_of_space() {
            Health::NoSpace(error.to_string())
        } else if error.is_corruption() {
            Health::Corrupt(error.to_string())
        } else {
            Health::Failed(error.to_string())
        };
        let mut state = self.state.lock();

        state.attempts += 1;
        state.counts.write_errors += 1;
        state.failure = Some(error);
        self.progress.notify_all();
        let changed = state.health != health;
        state.health = health;
        changed
    }

    /// Records the end of the thread, and the checkpoint that it could not write.
    pub(crate) fn set_ended(&self, unwritten: Option<Checkpoint>) {
        let mut state = self.state.lock();
        if let Some(checkpoint) = unwritten {
            state.checkpoints.push_front(checkpoint);
        }
        state.has_ended = true;
        self.progress.notify_all();
    }

    /// Returns the checkpoints that will never be written, merged into one; parts after the last
    /// applied value are left out. Returns `None` if the thread continues. If it is about to end,
    /// this waits for that.
    ///
    /// The result has no [`Checkpoint::running_row`]. It is only used to export a snapshot file,
    /// which does not contain that row.
    pub(crate) fn unwritten(&self) -> Option<Checkpoint> {
        let mut state = self.state.lock();
        if !state.stop && !state.health_failed() {
            return None;
        }
        while !state.has_ended {
            self.progress.wait(&mut state);
        }

        let mut merged = Checkpoint::default();
        for next in &state.checkpoints {
            if let Some(applied) = &next.applied {
                merged.merge(next.number, next.end, 0, &mut next.system.clone(), applied);
            }
        }
        Some(merged)
    }

    /// Waits before a failed write is repeated. Returns false if it must not be repeated, because
    /// the persister is stopped or the engine has failed permanently.
    pub(crate) fn wait_to_retry(&self) -> bool {
        let mut state = self.state.lock();
        let deadline = Instant::now() + RETRY_INTERVAL;
        while !state.stop && !state.health_failed() {
            if self.wakeup.wait_until(&mut state, deadline).timed_out() {
                return true;
            }
        }
        false
    }
}

impl PersisterState {
    /// Returns whether the checkpoint for which a compaction waits exists, and is not written yet.
    fn is_awaited(&self) -> bool {
        (self.written_checkpoint + 1..=self.newest_checkpoint).contains(&self.awaited_checkpoint)
    }

    /// Returns whether the engine has failed permanently. A full disk is no permanent failure.
    fn health_failed(&self) -> bool {
        matches!(self.health, Health::Failed(_) | Health::Corrupt(_))
    }
}

impl Checkpoint {
    /// Extends this checkpoint by a newer one. The rows of `system` are moved, so it is empty
    /// afterwards.
    fn merge(&mut self, number: u64, end: u64, bytes: usize, system: &mut Batch, applied: &[u8]) {
        self.number = number;
        self.end = end;
        self.bytes += bytes;
        if self.system.is_empty() {
            std::mem::swap(&mut self.system, system);
        } else {
            append(&mut self.system, system);
        }
        system.clear();
        let current = self.applied.get_or_insert_default();
        current.clear();
        current.extend_from_slice(applied);
    }
}

/// Appends the operations of `other` to `batch`.
pub(crate) fn append(batch: &mut Batch, other: &Batch) {
    for operation in other.operations() {
        match operation {
            Operation::Put { space, key, value } => batch.put(space, key, value),
            Operation::Delete { space, key } => batch.delete(space, key),
            Operation::DeleteRange { space, from, to } => batch.delete_range(space, from, to),
        }
    }
}
