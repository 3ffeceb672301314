//! Decides whether a follower can acknowledge a heartbeat without asking openraft. That matters
//! because openraft does not respond while it truncates its log, installs a snapshot or waits for
//! the first sync of a term, and the leader would lose its quorum meanwhile.
//!
//! Guarantees: a follower acknowledges a heartbeat only if it has voted in no later term, which is
//! all that a linearizable read needs (docs/decisions/0057-slow-is-not-dead.md).

use openraft::raft::AppendEntriesRequest;

use crate::types::{LogId, TypeConfig, Vote};

/// The state of a follower's log at the arrival of a heartbeat.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FollowerLog {
    /// The last vote, durable or not. The log has each vote before another member can learn of it.
    pub(crate) vote: Option<Vote>,
    /// Whether the log has the entry that the heartbeat names, or has purged it.
    pub(crate) has_previous: bool,
    pub(crate) committed: Option<LogId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acceptance {
    /// The log alone does not allow an acknowledgement, so openraft must respond.
    Undecided,
    Accepted,
    /// The heartbeat is accepted, but must also be passed to openraft, because it has a higher
    /// commit index.
    AcceptedWithCommit,
}

/// Accepts a heartbeat if this member follows its sender already, and has the entry that it names.
pub(crate) fn accept_heartbeat(
    request: &AppendEntriesRequest<TypeConfig>,
    log: FollowerLog,
) -> Acceptance {
    // A heartbeat names the last entry that this member has acknowledged. Only the entries up to
    // that one are known to match the leader's, so the commit index counts only up to there.
    let follows_sender = log.vote == Some(request.vote);
    if !follows_sender || !log.has_previous || !request.entries.is_empty() {
        Acceptance::Undecided
    } else if request.leader_commit.min(request.prev_log_id) > log.committed {
        Acceptance::AcceptedWithCommit
    } else {
        Acceptance::Accepted
    }
}

#[cfg(test)]
mod tests {
    use metastore_member_id::MemberId;
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, log_id};

    const M2: MemberId = MemberId::new(2);
    const M3: MemberId = MemberId::new(3);

    /// Returns the decision on a heartbeat of member 2 in term 5 to its follower, after `change`.
    fn decide(
        change: impl FnOnce(&mut AppendEntriesRequest<TypeConfig>, &mut FollowerLog),
    ) -> Acceptance {
        let mut request = AppendEntriesRequest {
            vote: Vote::new_committed(5, M2),
            prev_log_id: Some(log_id(5, 10)),
            entries: Vec::new(),
            leader_commit: Some(log_id(5, 12)),
        };
        let mut log = FollowerLog {
            vote: Some(request.vote),
            has_previous: true,
            committed: request.prev_log_id,
        };
        change(&mut request, &mut log);
        accept_heartbeat(&request, log)
    }

    #[test]
    fn only_a_follower_of_the_sender_accepts() {
        assert_eq!(decide(|_, _| ()), Acceptance::Accepted);
        for vote in [
            None,
            Some(Vote::new_committed(4, M2)),
            Some(Vote::new(5, M2)),
            Some(Vote::new(5, M3)),
            Some(Vote::new(6, M2)),
            Some(Vote::new(6, M3)),
            Some(Vote::new_committed(6, M3)),
        ] {
            assert_eq!(
                decide(|_, log| log.vote = vote),
                Acceptance::Undecided,
                "{vote:?}"
            );
        }
    }

    #[test]
    fn no_entry_is_acknowledged_that_the_log_lacks() {
        assert_eq!(
            decide(|_, log| log.has_previous = false),
            Acceptance::Undecided
        );
        let entry = Entry {
            log_id: log_id(5, 11),
            payload: EntryPayload::Blank,
        };
        assert_eq!(
            decide(|request, _| request.entries.push(entry)),
            Acceptance::Undecided
        );
    }

    #[test]
    fn a_new_commit_index_is_passed_on() {
        let decision = decide(|_, log| log.committed = Some(log_id(5, 9)));
        assert_eq!(decision, Acceptance::AcceptedWithCommit);
    }
}
