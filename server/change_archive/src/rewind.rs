//! Takes a restored snapshot back to one of the revisions since its compaction. The commands that
//! read a past state do this for `--until-revision` if there is no change archive.
//!
//! Guarantees that the keys, their old revisions and the hash are those that the store had at that
//! revision. A snapshot has no earlier versions of users and leases, so these stay as they are in
//! the snapshot. A lease that had ended before the snapshot is created again if an earlier key
//! needs it.

use std::collections::HashSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use anyhow::ensure;
use metastore_data_dir::state_of;
use metastore_engine::{Batch, Engine, Keyspace};
use metastore_mvcc::{KeyValue, Revision, Snapshot};
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{for_each_lease, put_lease};

use crate::pieces::FIRST_REVISION;

/// The TTL in seconds for a lease that had ended before the snapshot, whose real TTL is unknown.
const ENDED_LEASE_TTL: i64 = 60;
const BATCH_BYTES: usize = 1 << 20;

/// Returns the oldest revision that a compaction has left readable.
pub fn oldest_revision(state: &Snapshot) -> anyhow::Result<i64> {
    // `scheduled` is the revision of the last requested compaction. No older one can be read.
    Ok(state.compactions()?.scheduled.max(FIRST_REVISION))
}

/// Removes all changes after `revision` from the engine. `newest` is the engine's last revision.
///
/// # Errors
/// The snapshot has not kept `revision`, or the engine has failed.
pub fn rewind(engine: &Arc<dyn Engine>, newest: i64, revision: i64) -> anyhow::Result<()> {
    check_kept(oldest_revision(&state_of(engine)?)?..=newest, revision)?;

    let from = Revision::start_of(revision.saturating_add(1)).to_key();
    let to = Revision::start_of(i64::MAX).to_key();
    let mut batch = Batch::new();
    batch.delete_range(Keyspace::Record, &from, &to);
    // `Meta` has a row for each record, under the same revision. The key index is loaded from it.
    batch.delete_range(Keyspace::Meta, &from, &to);
    engine.write(&batch)?;

    add_ended_leases(engine)
}

/// Fails unless `revision` is among the revisions that the snapshot has kept.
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

/// Creates each lease to which a record is attached, but which the engine lacks. A restore of a
/// change archive does the same.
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
                // A remaining TTL of 0 means that the lease has no checkpoint.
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
