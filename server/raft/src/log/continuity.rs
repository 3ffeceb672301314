//! Decides whether the log of a member continues its state, or whether one of the two has lost
//! data. A start runs these checks before raft, and so do the tools that read a stopped member.

use std::path::Path;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::Checkpoint;
use metastore_state_machine::{LogPosition, StateMachine};
use metastore_wal::LogSummary;

use crate::error::StartError;
use crate::history::chain;
use crate::types::{Entry, encode_entry, stored_membership_of};

/// Verifies that there is no gap between a state, whose last entry is `applied`, and the log in
/// `directory`.
pub(crate) fn check_start(
    log: &LogSummary,
    directory: &Path,
    applied: Option<LogPosition>,
) -> Result<(), StartError> {
    // A state that was restored, or received as a snapshot, can have a log without entries. But
    // that log always has a vote.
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
    let Some(applied) = applied else {
        return false;
    };
    let is_state_ahead = log.last.is_none_or(|last| applied.index > last.index);

    let voted_term = log.vote.map(|vote| vote.term);
    let newest_term = voted_term.max(log.last.map(|last| last.term));
    let lacks_term = newest_term.is_none_or(|term| applied.term > term);

    is_state_ahead && (is_sole_voter || lacks_term)
}

/// Returns whether the log has another entry in the place of the last proposal that a state has
/// applied. Returns false if the two cannot be compared. `read` returns the log's entry at an
/// index, or a later one, if it can.
pub(crate) fn has_other_history(
    log: &LogSummary,
    machine: &StateMachine,
    read: impl FnOnce(u64) -> Option<Entry>,
) -> bool {
    let Some((term, proposal)) = last_proposal(machine) else {
        return false;
    };
    let Some(index) = proposal.end.checked_sub(1) else {
        return false;
    };
    let Some(entry) = read(index).filter(|entry| entry.log_id.index == index) else {
        return false;
    };

    if entry.log_id.committed_leader_id().term != term {
        // A received snapshot supersedes entries that were never committed, so only a committed
        // entry is proof.
        return log
            .committed
            .is_some_and(|committed| index <= committed.index);
    }
    crc32c::crc32c(&encode_entry(&entry)) != proposal.checksum
}

/// Returns the term and the checkpoint of the last proposal in the history of a state. The
/// checkpoint has the index after that entry, and the entry's checksum.
fn last_proposal(machine: &StateMachine) -> Option<(u64, Checkpoint)> {
    let history = chain::decode(machine.raft_history().ok()?, machine.applied());
    let mut newest_first = history.runs.iter().rev();
    newest_first.find_map(|run| Some((run.term, run.last_proposal?)))
}

/// Returns the only voter in the encoded membership of a state, if there is exactly one.
pub(crate) fn sole_voter(membership: Option<&[u8]>) -> Option<MemberId> {
    let membership = stored_membership_of(membership).ok()?;
    let mut voters = membership.voter_ids();
    let first = voters.next()?;
    if voters.next().is_some() {
        return None;
    }
    Some(first)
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
            member: Some(MemberId::new(7)),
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
