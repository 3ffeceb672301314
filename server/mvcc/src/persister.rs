//! The persister: the thread that writes committed transactions to the engine in the background.
//!
//! Each call of `Writer::set_applied` queues a *checkpoint*. It stands for the changes up to that
//! call, and for the *applied value*, the position in the raft log to which they belong. The
//! changes themselves are in `recent`, the list of the newest events, where a *sequence number*
//! identifies each one.
//!
//! ```text
//!  writer ── set_applied ──► checkpoints ──► persister ──► one atomic batch each ──► engine
//!                              │                 └── reads the changes from `recent`
//!                              └── waits here if too many changes are pending
//! ```
//!
//! A large transaction is written to the engine in parts (`Engine::write_part`). If its changes
//! need much memory, it is split into several checkpoints, of which only the last has an applied
//! value. The others are written before the transaction is complete.
//!
//! The committed state of the engine always belongs to one applied value, and contains that value.
//! Transactions are written in the order of their commits. A failed write loses no data.

mod rows;
pub(crate) mod unwritten;

use std::time::Instant;

use metastore_engine::{Batch, Keyspace};

use crate::Error;
use crate::shared::StoreInner;
use crate::shared::checkpoints::{BATCH_BYTES, append};
use crate::system_rows::APPLIED_KEY;
use rows::encode_changes;

/// Writes the checkpoints in order, until the store stops or the engine fails permanently.
pub(crate) fn run(shared: &StoreInner) {
    let mut batch = Batch::new();
    let mut row = Vec::new();
    // Whether the engine contains parts of a transaction whose last part is missing.
    let mut has_parts = false;
    while let Some(checkpoint) = shared
        .persister
        .next_checkpoint(shared.options.persist_delay)
    {
        // Writing in parts needs additional syncs. So a checkpoint with an applied value is written
        // as one batch, unless its runs of deletions have many rows. Runs need little memory until
        // they are encoded. `until` is the size at which a batch ends.
        let has_large_runs = checkpoint.run_rows >= shared.options.part_bytes;
        let mut at = shared.recent.read().first_unpersisted();
        loop {
            batch.clear();
            let until = if checkpoint.applied.is_none() || has_large_runs {
                shared.options.part_bytes.clamp(1, BATCH_BYTES)
            } else {
                usize::MAX
            };
            at = encode_changes(shared, at..checkpoint.end, until, &mut batch, &mut row);

            // The rows of the keyspace `System` and the applied value go into the last batch of a
            // checkpoint that has such a value. The running row is the one system row that changes
            // with every checkpoint; its name is empty if the writer has set none.
            let is_end = at == checkpoint.end;
            let applied = checkpoint.applied.as_ref().filter(|_| is_end);
            if let Some(applied) = applied {
                append(&mut batch, &checkpoint.system);
                let running = &checkpoint.running_row;
                if !running.name.is_empty() {
                    batch.put(Keyspace::System, running.name, &running.value);
                }
                batch.put(Keyspace::System, APPLIED_KEY, applied);
            }

            // A batch without an applied value is a part. The batch with that value is the last
            // part if there were earlier ones, and an ordinary write otherwise.
            let write = || match applied {
                None => shared.engine.write_part(&batch, false),
                Some(_) if has_parts => shared.engine.write_part(&batch, true),
                Some(_) => shared.engine.write(&batch),
            };
            if !write_with_retries(shared, &write) {
                // The checkpoint goes back to the queue, where a backup can still find the changes
                // that the engine lacks.
                return shared.persister.set_ended(Some(checkpoint));
            }

            has_parts = applied.is_none();
            if is_end {
                break;
            }
        }

        // A compaction may start as soon as the checkpoint counts as written, and expects the
        // recent events to know that. So they are updated first.
        shared.recent.write().mark_persisted(at);
        // The result says whether the store's health has changed, because earlier writes had
        // failed.
        if shared.persister.succeeded(checkpoint) {
            shared.notify_health();
        }
        evict_recent_events(shared);

        // The buffer of an unusually large batch is released.
        if batch.byte_len() > 2 * BATCH_BYTES {
            batch = Batch::new();
        }
    }
    shared.persister.set_ended(None);
}

/// Evicts recent events that the engine has, until the others fit into their budget. Also frees the
/// values that the index's cache has evicted. The memory is freed outside of the locks.
fn evict_recent_events(shared: &StoreInner) {
    let evicted = shared.index.write().take_evicted();
    drop(evicted);
    loop {
        let evicted_chunk = shared.recent.write().evict(shared.options.recent_bytes);
        if evicted_chunk.is_none() {
            return;
        }
    }
}

/// Repeats `write` while the disk is full, and reports each failure as the store's health. Returns
/// false if the store stops, or if the engine has failed permanently.
fn write_with_retries(
    shared: &StoreInner,
    write: &dyn Fn() -> Result<(), metastore_engine::Error>,
) -> bool {
    loop {
        let since = Instant::now();
        match write() {
            Ok(()) => {
                shared.metrics.commit.observe_duration(since.elapsed());
                return true;
            }
            Err(error) => {
                let error = Error::from(error);
                tracing::error!(%error, "failed to write to the storage engine");
                if shared.persister.failed(error) {
                    shared.notify_health();
                }
                if !shared.persister.wait_to_retry() {
                    return false;
                }
            }
        }
    }
}
