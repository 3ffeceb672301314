//! The thread that executes compactions: it removes the versions of keys that were superseded at
//! the compaction revision, which this module calls garbage. `Writer::compact` only schedules a
//! compaction, and this thread then works through it in the background.
//!
//! Only a key that has changed since the last compaction can have garbage, so the thread reads
//! these changes from the engine. For each key it removes the garbage from the index, and then
//! deletes the rows from the engine. Each step is small. The total cost depends on the number of
//! writes since the last compaction, not on the size of the store.
//!
//! A deletion at exactly the compaction revision stays in the engine until the next compaction, for
//! watchers that start there. It is called a kept deletion. The index does not need it.
//!
//! If the process crashes at any point, the repeated compaction removes the rest. To ensure this,
//! rows are deleted in the order of a key's revisions, and only after the engine contains the
//! compaction revision.

mod change_scan;
mod detach;

use std::time::{Duration, Instant};

use metastore_engine::{Batch, Keyspace};

use crate::compaction_hashes::{CompactionHash, HashCompleteness};
use crate::index::{GarbageBounds, Index, Version};
use crate::revision::Revision;
use crate::shared::StoreInner;
use crate::size::revision_bytes;
use crate::system_rows::FINISHED_REVISION_KEY;
use crate::{Error, human_size};
use change_scan::ChangeScan;

/// Number of keys that are cleaned up per lock of the index.
const KEYS_PER_LOCK: usize = 4;
/// Number of versions that are removed per lock of the index.
const VERSIONS_PER_LOCK: usize = 64;
/// Delay before a failed step is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Executes the scheduled compactions one after the other, until the store stops.
pub(crate) fn run(shared: &StoreInner) {
    while let Some(task) = shared.compaction.next() {
        let scheduled = task.scheduled;
        // The persister must first have written the compaction revision to the engine, together
        // with all changes before it. The wait returns false if the store stops.
        if !shared.persister.wait_for_checkpoint(task.checkpoint) {
            return;
        }
        finish_last_hash(shared);

        // Readers below the compaction revision get until the deadline to finish. Cursors, which
        // return a long list in parts, move to a snapshot of the engine instead. The other readers
        // show with a *pin* that they still need their revision.
        let deadline = Instant::now() + shared.options.pin_timeout;
        detach::detach_cursors(shared, scheduled, deadline);
        let timeout = deadline.saturating_duration_since(Instant::now());
        let stopped = || shared.compaction.is_stopped();
        shared.pins.wait_until_unpinned(scheduled, timeout, stopped);

        match compact(shared, task.finished, scheduled) {
            Ok(Some(hash)) => {
                shared.compaction.finish(scheduled, hash);
                shared.notify_space_freed();
            }
            Ok(None) => return,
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

/// Completes the hash of the last compaction before the next one removes some of its rows. That
/// compaction has hashed only the changes that it read. Hashing the older records reads the whole
/// store, so the hash is dropped instead if the store is larger than `Options::hashed_bytes`.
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

/// Compacts the store at `to`, and returns the hash at that revision. The previous compaction
/// finished at `from`, which is -1 if there was none. Returns `None` if the store stops.
fn compact(shared: &StoreInner, from: i64, to: i64) -> Result<Option<CompactionHash>, Error> {
    tracing::info!(revision = to, "compact tree index");
    let removed_before = shared.compaction.removed();
    let mut changes = ChangeScan::new(from, to, shared.options.compaction_rows);

    // The recent events, which watchers read from memory, describe a large deletion by runs. The
    // events of a run are created from versions in the index, which this compaction removes. So the
    // runs are evicted first, and watchers then read those events from the engine.
    let runs = shared.recent.write().evict_runs(to);
    drop(runs);

    let since = Instant::now();
    let mut locked = Duration::ZERO;
    let metrics = &shared.metrics;
    // If the compaction keeps nothing at all, etcd's hash includes records that are about to be
    // removed, so the whole hash is computed now. Normally this is `None`: the scan below then
    // hashes only the changes since `from`, and the hash is completed later.
    let hash = shared.hash_before_compaction(from, to)?;

    let mut started = Instant::now();
    while changes.collect(shared)? {
        // The scan hashes the revisions that it reads. Those that it has not reached must not be
        // removed yet.
        let bounds = GarbageBounds {
            at: to,
            below: changes.next.unwrap_or(Revision::start_of(to + 1)),
        };
        if !remove_kept_deletions(shared, &changes.kept_deletions) {
            return Ok(None);
        }
        for keys in changes.keys.chunks(KEYS_PER_LOCK) {
            if !remove_garbage(shared, keys, bounds, &mut locked) {
                return Ok(None);
            }
        }

        shared.notify_space_freed();
        metrics.compaction_step.observe_millis(started.elapsed());
        if !shared
            .compaction
            .sleep_unless_stopped(shared.options.compaction_pause)
        {
            return Ok(None);
        }
        started = Instant::now();
    }

    let mut batch = Batch::new();
    batch.put(Keyspace::System, FINISHED_REVISION_KEY, &to.to_be_bytes());
    if !write_with_retries(shared, &batch) {
        return Ok(None);
    }

    metrics.index_pause.observe_millis(locked);
    metrics.compaction.observe_millis(since.elapsed());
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

    Ok(Some(CompactionHash {
        revision: to,
        previous: from,
        part: hash.map_or(
            HashCompleteness::MissingPrefix(changes.tail, changes.tail_bytes),
            HashCompleteness::Complete,
        ),
    }))
}

/// Removes from the engine the deletions that the previous compaction has kept there. Returns false
/// if the store stops.
fn remove_kept_deletions(shared: &StoreInner, deletions: &[(Box<[u8]>, Version)]) -> bool {
    for chunk in deletions.chunks(VERSIONS_PER_LOCK) {
        let mut garbage = Vec::with_capacity(chunk.len());
        {
            let mut index = shared.index.write();
            for (key, deletion) in chunk {
                // If the key was put again before that compaction, the index still has the
                // deletion, and `remove_garbage` removes it with the other versions.
                let entry = index.tree.get(key);
                if !entry.is_some_and(|entry| entry.has_version(deletion.revision())) {
                    index.count_removal(key, deletion);
                    shared.publish_size(&index);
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

/// Removes the garbage of some keys from the index and then from the engine. Adds the time for
/// which the index was locked to `locked`. Returns false if the store stops.
fn remove_garbage(
    shared: &StoreInner,
    keys: &[Box<[u8]>],
    bounds: GarbageBounds,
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
            shared.publish_size(&index);
            *locked += since.elapsed();
        }

        if !delete_rows(shared, &garbage) {
            return false;
        }
    }
    true
}

/// Deletes versions from the engine after they were removed from the index. Returns false if the
/// store stops.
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

    shared.compaction.count_removed(versions.len() as u64);
    let sizes = versions
        .iter()
        .map(|version| revision_bytes(version.record_len));
    shared.snapshots.count_removed(sizes.sum());
    true
}

/// Moves the garbage of `keys` from the index to `garbage`, until `garbage` has about
/// [`VERSIONS_PER_LOCK`] versions. Returns the keys that are not finished.
fn remove_garbage_batch<'k>(
    index: &mut Index,
    keys: &'k [Box<[u8]>],
    bounds: GarbageBounds,
    garbage: &mut Vec<Version>,
) -> &'k [Box<[u8]>] {
    for (at, key) in keys.iter().enumerate() {
        let Some(entry) = index.tree.get_mut(key) else {
            continue;
        };
        let remaining = VERSIONS_PER_LOCK.saturating_sub(garbage.len());
        let first = garbage.len();
        let is_drained = remaining > 0 && entry.drain_garbage(bounds, remaining, garbage);

        // If all that is left of the key is a compacted deletion, its whole entry is removed.
        if is_drained && entry.is_garbage(bounds) {
            // A deletion at exactly the compaction revision leaves the index, but stays in the
            // engine.
            if entry.current.main < bounds.at {
                garbage.push(entry.current);
            }
            index.remove_key(key);
        }

        for version in &garbage[first..] {
            index.count_removal(key, version);
        }
        if !is_drained {
            return &keys[at..];
        }
    }
    &[]
}

/// Repeats a write until it succeeds. Returns false if the store stops first.
fn write_with_retries(shared: &StoreInner, batch: &Batch) -> bool {
    while let Err(error) = shared.engine.write(batch) {
        tracing::error!(%error, "failed to delete compacted revisions; retrying");
        shared.compaction.record_error(error.into());
        if !shared.compaction.sleep_unless_stopped(RETRY_INTERVAL) {
            return false;
        }
    }
    true
}
