//! Applies the log of a member that does not run.

use std::io;
use std::ops::Range;

use metastore_state_machine::{LogPosition, StateMachine};
use metastore_wal::SalvagedLog;
use openraft::EntryPayload;

use crate::apply::adapter::{apply_membership, log_position};
use crate::log::continuity;
use crate::log::store::LogEntry;
use crate::types::Entry;

/// What happens to the entries after a missing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtGap {
    Stop,
    Continue,
}

#[derive(Debug, Default)]
pub struct Replayed {
    /// Number of the last entries that were not known to be committed.
    pub unconfirmed_entries: u64,
    /// The indexes that were not applied, and the revision before each range of them.
    pub gaps: Vec<(Range<u64>, i64)>,
    /// Whether the state proves that the log has lost its end, or is another one.
    pub has_lost_end: bool,
}

/// Applies the entries of `log` that `machine` does not include. `member_id` is that of their
/// owner, if it is known.
///
/// The log learns up to a second late that an entry is committed. So the entries after that point
/// are applied too, because their clients may have a response.
///
/// # Errors
/// The state is corrupt, or the log belongs to another one or to a later version.
pub fn apply_log(
    log: &SalvagedLog,
    machine: &mut StateMachine,
    member_id: Option<u64>,
    at_gap: AtGap,
) -> io::Result<Replayed> {
    let voter = continuity::sole_voter(machine.raft_membership());
    let is_alone = voter.is_some() && voter == member_id.or(voter);
    let mut replayed = Replayed {
        has_lost_end: continuity::has_lost_end(&log.summary, machine.applied(), is_alone),
        ..Replayed::default()
    };
    let read = |index| Some(log.entries::<LogEntry>(index).next()?.ok()?.into());
    if continuity::has_other_history(&log.summary, machine, read) {
        replayed.has_lost_end = true;
        return Ok(replayed);
    }
    let next = |machine: &StateMachine| machine.applied().map_or(0, |last| last.index + 1);
    let committed = log.summary.committed.map(|last| last.index);
    for entry in log.entries::<LogEntry>(next(machine)) {
        let entry = Entry::from(entry?);
        let gap = next(machine)..entry.log_id.index;
        if !gap.is_empty() {
            if at_gap == AtGap::Stop {
                break;
            }
            replayed
                .gaps
                .push((gap.clone(), machine.store().revision()));
            if let Some(LogPosition { term, .. }) = machine.applied() {
                gap.for_each(|index| machine.apply_empty_entry(LogPosition { term, index }));
            }
        }
        apply_entry(machine, &entry)?;
        machine.publish_events();
        replayed.unconfirmed_entries += u64::from(Some(entry.log_id.index) > committed);
    }
    let rest = next(machine)..log.summary.last.map_or(0, |last| last.index + 1);
    if !rest.is_empty() {
        replayed.gaps.push((rest, machine.store().revision()));
    }
    Ok(replayed)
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
