//! Applies the log of a member that does not run.

use std::io;
use std::path::PathBuf;

use metastore_state_machine::StateMachine;
use metastore_wal::{self as wal, Wal};
use openraft::EntryPayload;

use crate::apply::adapter::{apply_membership, log_position};
use crate::log::store::LogEntry;
use crate::types::Entry;

/// Size of the entries that are read at once.
const READ_BYTES: usize = 4 << 20;

/// Applies all entries of the log in `directory` that `machine` does not include. Opening the log can change its files.
///
/// The log learns up to a second late that an entry is committed. So the entries after that point are applied too, because
/// their clients may have a response. Returns their number.
///
/// # Errors
/// The log is corrupt, or does not continue the state.
pub fn apply_log(directory: PathBuf, machine: &mut StateMachine) -> io::Result<u64> {
    let log: Wal<LogEntry> = Wal::open(wal::Options::new(directory))?;
    let summary = log.log_summary();
    let end = summary.last.map_or(0, |last| last.index + 1);
    let next = |machine: &StateMachine| machine.applied().map_or(0, |last| last.index + 1);
    let committed = summary.committed.map_or(0, |last| last.index + 1);
    let unconfirmed = end.saturating_sub(committed.max(next(machine)));
    while next(machine) < end {
        let entries = log.read_limited(next(machine)..end, READ_BYTES)?;
        if entries.is_empty() {
            return Err(io::Error::other("the state is older than the log"));
        }
        for entry in entries {
            apply_entry(machine, &entry.into())?;
        }
        machine.publish_events();
    }
    Ok(unconfirmed)
}

pub(crate) fn apply_entry(machine: &mut StateMachine, entry: &Entry) -> io::Result<()> {
    let position = log_position(entry.log_id);
    if machine
        .applied()
        .is_some_and(|last| !position.can_follow(last))
    {
        return Err(io::Error::other("the log does not belong to the state"));
    }
    match &entry.payload {
        EntryPayload::Blank => machine.apply_empty_entry(position),
        EntryPayload::Membership(membership) => apply_membership(machine, entry.log_id, membership),
        EntryPayload::Normal(proposal) => {
            let batch = proposal.take_entry().map_err(io::Error::other)?;
            machine
                .apply(position, &batch, false)
                .map_err(io::Error::other)?;
        }
    }
    Ok(())
}
