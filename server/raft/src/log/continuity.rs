//! Decides whether the log of a member continues its state, or one of them has lost data.

use std::path::Path;

use metastore_state_machine::{LogPosition, StateMachine};
use metastore_wal::LogSummary;

use crate::error::StartError;
use crate::history::chain;
use crate::types::{Entry, encode_entry, stored_membership_of};

/// Verifies that a state and the log in `directory` have no gap between them.
pub(crate) fn check_start(
    log: &LogSummary,
    directory: &Path,
    applied: Option<LogPosition>,
) -> Result<(), StartError> {
    // A restored or received state always has a log with a vote.
    if applied.is_some() && log.vote.is_none() && log.last.is_none() {
        return Err(StartError::LogMissing(directory.to_owned()));
    }
    if log.purged.map(|last| last.index) > applied.map(|last| last.index) {
        return Err(StartError::StateMissing);
    }
    Ok(())
}

/// Returns whether a state proves that its log has lost durable records.
///
/// A crash can leave a state ahead of its log, because a member applies what others have committed.
/// But a sole voter commits only what it has synced, and every member syncs a vote before it
/// applies anything of that term.
pub(crate) fn has_lost_end(
    log: &LogSummary,
    applied: Option<LogPosition>,
    is_sole_voter: bool,
) -> bool {
    let term = log
        .vote
        .map(|vote| vote.term)
        .max(log.last.map(|last| last.term));
    applied.is_some_and(|applied| {
        Some(applied.index) > log.last.map(|last| last.index)
            && (is_sole_voter || Some(applied.term) > term)
    })
}

/// Returns whether the log has another entry in the place of the last proposal of a state. `read`
/// returns the entry at an index, or a later one, if it can.
pub(crate) fn has_other_history(
    log: &LogSummary,
    machine: &StateMachine,
    read: impl FnOnce(u64) -> Option<Entry>,
) -> bool {
    let compare = || {
        let history = chain::decode(machine.raft_history().ok()?, machine.applied());
        let (term, proposal) = history
            .runs
            .iter()
            .rev()
            .find_map(|run| Some((run.term, run.last_proposal?)))?;
        let index = proposal.end.checked_sub(1)?;
        let entry = read(index).filter(|entry| entry.log_id.index == index)?;
        if entry.log_id.committed_leader_id().term != term {
            // A received snapshot supersedes entries that were never committed.
            return Some(index <= log.committed?.index);
        }
        Some(crc32c::crc32c(&encode_entry(&entry)) != proposal.checksum)
    };
    compare().unwrap_or(false)
}

/// Returns the only voter in raft's membership of a state, if there is exactly one.
pub(crate) fn sole_voter(membership: Option<&[u8]>) -> Option<u64> {
    let membership = stored_membership_of(membership).ok()?;
    let mut voters = membership.voter_ids();
    voters.next().filter(|_| voters.next().is_none())
}

#[cfg(test)]
mod tests {
    use metastore_wal::{Position, Vote};

    use super::*;

    #[test]
    fn a_state_ahead_of_its_log_proves_a_loss_only_if_no_crash_explains_it() {
        let mut log = LogSummary::default();
        log.last = Some(Position { term: 2, index: 9 });
        log.vote = Some(Vote {
            term: 3,
            member: 7,
            granted: false,
        });
        for (term, index, is_sole_voter, is_lost) in [
            (2, 9, true, false),
            (2, 10, true, true),
            (3, 10, false, false),
            (4, 10, false, true),
        ] {
            let applied = Some(LogPosition { term, index });
            assert_eq!(
                has_lost_end(&log, applied, is_sole_voter),
                is_lost,
                "{applied:?}"
            );
        }
    }
}
