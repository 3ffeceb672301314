//! Computes the origin of a restored state, by which members recognize whether they were restored together.
//!
//! Guarantees the same origin for all states from one snapshot, and for a state and its own snapshot. It covers the newest
//! revisions, the leases and the auth revision, so it distinguishes any two backups of a cluster.

use std::ops::ControlFlow;

use metastore_engine::Keyspace;
use metastore_mvcc::{Revision, Snapshot};
use metastore_state_machine::LogPosition;
use metastore_state_machine::exported_state::{AuthState, for_each_lease};

/// Number of the newest revisions whose records are included. All records would take as long as another restore.
const REVISIONS: i64 = 1_000;

/// Returns the origin, which is not 0. `position` is where the log begins: members cannot share a log otherwise.
pub(crate) fn origin_of(state: &Snapshot, position: LogPosition) -> anyhow::Result<u64> {
    // A compaction may be in progress, so the records up to its revision can differ.
    let compacted = state.compactions()?.scheduled.max(0);
    let after = |revision: i64| Revision::start_of(revision.saturating_add(1)).to_key();
    let mut newest = compacted;
    state
        .view
        .scan(Keyspace::Meta, &after(compacted), None, &mut |key, _| {
            newest = Revision::from_key(key).map_or(newest, |revision| revision.main);
            ControlFlow::Continue(())
        })?;
    let mut checksum = 0;
    let mut add = |bytes: &[u8]| {
        checksum = crc32c::crc32c_append(checksum, bytes);
        ControlFlow::Continue(())
    };
    let auth = AuthState::of(state)?;
    let numbers = [position.index, auth.revision, compacted.cast_unsigned()];
    let _ = add(&numbers.map(u64::to_be_bytes).concat());
    let first = after(compacted.max(newest - REVISIONS));
    state
        .view
        .scan(Keyspace::Record, &first, None, &mut |key, record| {
            add(key)?;
            add(record)
        })?;
    for_each_lease(state, &mut |lease| add(&lease.id.to_be_bytes()))?;
    Ok(1 << 32 | u64::from(checksum))
}
