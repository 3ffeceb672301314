//! Applies the log of a member that does not run, without raft. This serves the tools that read a
//! stopped member's data, such as an offline backup, and `--force-new-cluster`.

use std::io;
use std::ops::Range;

use metastore_member_id::MemberId;
use metastore_state_machine::{LogPosition, StateMachine};
use metastore_wal::SalvagedLog;
use openraft::EntryPayload;

use crate::apply::adapter::{apply_membership, log_position};
use crate::log::continuity;
use crate::log::store::LogEntry;
use crate::types::Entry;

/// What the replay does when an entry is missing from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtGap {
    /// The entries after the gap are not applied.
    Stop,
    /// The entries after the gap are applied, although the state lacks the missing ones.
    Continue,
}

/// What a replay has found out about the log.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The number of entries at the end of the log that were applied, although they were not known
    /// to be committed.
    pub unconfirmed_entries: u64,
    /// Each range of indexes that was not applied, with the revision of the store before it.
    pub gaps: Vec<(Range<u64>, i64)>,
    /// Whether the state proves that the log has lost its end, or belongs to another history.
    pub has_lost_end: bool,
}

/// Applies the entries of `log` that `machine` does not include yet. `member_id` is the id of the
/// member that has written the log, if it is known.
///
/// The log learns up to a second late that an entry is committed. So the entries after that point
/// are applied too, because their clients may have a response.
///
/// # Errors
/// The state is corrupt, or the log belongs to another state or to a later version.
pub fn apply_log(
    log: &SalvagedLog,
    machine: &mut StateMachine,
    member_id: Option<MemberId>,
    at_gap: AtGap,
) -> io::Result<Replayed> {
    // A sole voter commits only what it has synced, so for it any state that is ahead of the log
    // proves a loss.
    let is_alone = match continuity::sole_voter(machine.raft_membership()) {
        Some(voter) => member_id.is_none_or(|id| id == voter),
        None => false,
    };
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
            // Empty entries take the place of the missing ones, so that the next entry follows the
            // state.
            if let Some(LogPosition { term, .. }) = machine.applied() {
                gap.for_each(|index| machine.apply_empty_entry(LogPosition { term, index }));
            }
        }

        apply_entry(machine, &entry)?;
        machine.publish_events();
        if Some(entry.log_id.index) > committed {
            replayed.unconfirmed_entries += 1;
        }
    }

    // The entries that the loop has not reached are a gap, too.
    let rest = next(machine)..log.summary.last.map_or(0, |last| last.index + 1);
    if !rest.is_empty() {
        replayed.gaps.push((rest, machine.store().revision()));
    }
    Ok(replayed)
}

/// Applies one entry for which no client waits.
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
            // The last argument says that no outcomes are needed.
            machine
                .apply(position, &batch, false)
                .map_err(io::Error::other)?;
        }
    }
    Ok(())
}
