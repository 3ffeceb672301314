//! The facts from which a tick of the state machine of leadership decides. The task that ticks the
//! machine collects them from openraft, the log and the connections.

use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::Severity;
use openraft::metrics::RaftServerMetrics;

use crate::types::{StoredMembership, TypeConfig, Vote};

#[derive(Debug, Clone)]
pub(crate) struct Observation {
    pub(crate) raft: RaftView,
    /// The last vote in the log, which may not be durable yet.
    pub(crate) saved_vote: Option<Vote>,
    /// The time since this member sent the last request that a quorum has acknowledged, or the
    /// maximum duration if there is none.
    pub(crate) quorum_ack_age: Duration,
    /// For how long the checks of the connections have found requests to the leader without a
    /// response.
    pub(crate) leader_unanswered_for: Duration,
    /// The longest round trip to a member that responds.
    pub(crate) round_trip: Duration,
    /// The duration of the last sync of the log.
    pub(crate) sync_time: Duration,
    /// Whether the other members continue without this member, because its disk hangs or is full,
    /// or because entries do not reach it.
    pub(crate) is_log_stalled: bool,
    /// Whether this member has given up its leadership because its entries did not get through.
    pub(crate) cannot_replicate: bool,
    pub(crate) damage: Severity,
    /// Whether this member was restored, and has neither voted nor followed a leader since.
    pub(crate) is_newly_restored: bool,
}

impl Observation {
    /// Returns whether this member leads, and is not syncing a vote for its successor.
    pub(super) fn is_leading(&self) -> bool {
        self.raft.is_leading() && self.saved_vote == Some(self.raft.vote)
    }
}

/// The part of openraft's state that changes only with elections and memberships.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RaftView {
    pub(crate) member_id: MemberId,
    /// The last durable vote, which is a term together with a candidate. It is `committed` once
    /// that candidate has won the term.
    pub(crate) vote: Vote,
    /// The member that has won the term of `vote`, however long ago.
    pub(crate) leader: Option<MemberId>,
    pub(crate) membership: Arc<StoredMembership>,
    pub(crate) committed_membership: Arc<StoredMembership>,
}

impl RaftView {
    pub(crate) fn new(metrics: &RaftServerMetrics<TypeConfig>) -> Self {
        let vote = metrics.vote;
        let has_won = |id: &MemberId| vote.committed && vote.leader_id.voted_for == *id;
        // A removed leader keeps its vote for itself when it steps down, so the vote alone does not
        // show that this member leads.
        let is_in_office = |id: &MemberId| *id != metrics.id || metrics.state.is_leader();
        Self {
            member_id: metrics.id,
            vote,
            leader: metrics.current_leader.filter(has_won).filter(is_in_office),
            membership: metrics.membership_config.clone(),
            committed_membership: metrics.committed_membership_config.clone(),
        }
    }

    /// Returns whether openraft acts as the leader, with or without a quorum.
    pub(super) fn is_leading(&self) -> bool {
        self.leader == Some(self.member_id)
    }

    /// Returns whether this member leads, and raft's membership contains no other one.
    pub(crate) fn is_sole_leader(&self) -> bool {
        self.is_leading() && self.membership.nodes().all(|(id, _)| *id == self.member_id)
    }

    /// Returns whether this member may campaign. That includes a member whose removal is not
    /// committed yet, because it may be the only one that can lead.
    pub(super) fn is_eligible(&self) -> bool {
        let memberships = [&self.membership, &self.committed_membership].into_iter();
        let mut configs = memberships.flat_map(|stored| stored.get_joint_config());
        configs.any(|voters| voters.contains(&self.member_id))
    }

    /// Returns whether no other member has a vote, so that none can be elected.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_quorum(|id| id == self.member_id)
    }

    /// Returns whether the members for which `agrees` returns true are a quorum. During a change of
    /// the membership, openraft can have two sets of voters, and then both need a majority.
    pub(crate) fn is_quorum(&self, agrees: impl Fn(MemberId) -> bool) -> bool {
        let mut configs = self.membership.get_joint_config().iter();
        configs.all(|voters| voters.iter().filter(|id| agrees(**id)).count() > voters.len() / 2)
    }
}
