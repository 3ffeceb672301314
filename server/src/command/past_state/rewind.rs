//! Takes a restored snapshot back to one of the revisions since its compaction.
//!
//! Guarantees the keys, the history and the hash that the store had at that revision. A snapshot
//! has no history of users and leases, so those are its own, and the leases of the earlier keys.

use std::collections::HashSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use anyhow::ensure;
use metastore_data_dir::state_of;
use metastore_engine::{Batch, Engine, Keyspace};
use metastore_mvcc::{KeyValue, Revision, Snapshot};
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{for_each_lease, put_lease};

/// The revision of an empty store.
pub(in crate::command) const FIRST_REVISION: i64 = 1;
/// TTL in seconds of a lease that had ended before the snapshot, so that its own is unknown.
const ENDED_LEASE_TTL: i64 = 60;
const BATCH_BYTES: usize = 1 << 20;

/// Returns the oldest revision that a compaction has left readable.
pub(in crate::command) fn oldest_revision(state: &Snapshot) -> anyhow::Result<i64> {
    Ok(state.compactions()?.scheduled.max(FIRST_REVISION))
}

/// Removes the changes after `revision` from an engine whose last one is `newest`.
pub(super) fn rewind(engine: &Arc<dyn Engine>, newest: i64, revision: i64) -> anyhow::Result<()> {
    check_kept(oldest_revision(&state_of(engine)?)?..=newest, revision)?;

    let from = Revision::start_of(revision.saturating_add(1)).to_key();
    let to = Revision::start_of(i64::MAX).to_key();
    let mut batch = Batch::new();
    batch.delete_range(Keyspace::Record, &from, &to);
    batch.delete_range(Keyspace::Meta, &from, &to);
    engine.write(&batch)?;

    add_ended_leases(engine)
}

fn check_kept(kept: RangeInclusive<i64>, revision: i64) -> anyhow::Result<()> {
    let (oldest, newest) = kept.into_inner();
    let range = format!("the snapshot has only the revisions {oldest} to {newest}");
    ensure!(
        revision >= oldest,
        "{range}, and revision {revision} needs an earlier one"
    );
    ensure!(
        revision <= newest,
        "{range}, and revision {revision} needs a later one, or --changes"
    );
    Ok(())
}

/// Creates the missing leases to which records are attached, as a restore of changes does.
fn add_ended_leases(engine: &Arc<dyn Engine>) -> anyhow::Result<()> {
    let state = state_of(engine)?;
    let mut existing = HashSet::new();
    for_each_lease(&state, &mut |lease| {
        existing.insert(lease.id);
        ControlFlow::Continue(())
    })?;

    let mut batch = Batch::new();
    let mut written = Ok(());
    state.records(&mut |_, record| {
        let id = KeyValue::decode(record).map_or(0, |record| record.lease);
        if id != 0 && !existing.contains(&id) {
            let lease = Lease {
                id,
                ttl: ENDED_LEASE_TTL,
                remaining: 0,
            };
            put_lease(&mut batch, lease);
        }
        if batch.byte_len() >= BATCH_BYTES {
            written = engine.write(&batch);
            batch.clear();
        }
        match written {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    })?;
    written?;
    Ok(engine.write(&batch)?)
}
