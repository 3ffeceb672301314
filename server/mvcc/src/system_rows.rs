//! The names of the store's own rows in the keyspace `System`, and helpers that read this keyspace.
//! Its other rows belong to the state machine.

use std::ops::ControlFlow;

use metastore_engine::{Keyspace, ReadRows, RowVisitor};

use crate::Error;

/// The key of the value of `Writer::set_applied` in `System`: the position in the raft log to which
/// the engine's rows belong.
pub(crate) const APPLIED_KEY: &[u8] = b"mvcc/applied";
/// The key of the compaction revision in `System`. The value has 8 bytes, big-endian.
pub(crate) const SCHEDULED_REVISION_KEY: &[u8] = b"mvcc/compaction/scheduled";
/// The key of the last finished compaction's revision in `System`. The value has 8 bytes,
/// big-endian.
pub(crate) const FINISHED_REVISION_KEY: &[u8] = b"mvcc/compaction/finished";

/// Reads a compaction revision. Returns -1 if there is none.
pub(crate) fn system_revision(rows: &(impl ReadRows + ?Sized), name: &[u8]) -> Result<i64, Error> {
    let Some(row) = rows.get(Keyspace::System, name)? else {
        return Ok(-1);
    };
    let revision = <[u8; 8]>::try_from(&row[..]).map(i64::from_be_bytes);
    // The largest number is invalid: the compaction revision can be the newest revision, which the
    // next write increments.
    let revision = revision
        .ok()
        .filter(|revision| (0..i64::MAX).contains(revision));
    revision.ok_or_else(|| Error::Corrupt("a compaction revision is unreadable".to_owned()))
}

/// Visits the rows of `System` whose name starts with `prefix`, in order.
pub(crate) fn scan_prefix(
    rows: &(impl ReadRows + ?Sized),
    prefix: &[u8],
    visit: RowVisitor<'_>,
) -> Result<(), Error> {
    rows.scan(Keyspace::System, prefix, None, &mut |name, value| {
        if !name.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        visit(name, value)
    })?;
    Ok(())
}
