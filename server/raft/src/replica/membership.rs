//! Queries of raft's membership: voters, quorums and removed members.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;

use super::Replica;
use crate::types::StoredMembership;

impl Replica {
    /// Returns raft's membership as of the last entry that changed it.
    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.clone()
    }

    /// Returns whether a former member no longer takes part in raft. A removed leader still does
    /// until it has transferred its leadership.
    pub(crate) fn is_removed(&self, id: u64) -> bool {
        let is_removed = self.shared.members().is_removed(id);
        is_removed && self.membership().get_node(&id).is_none()
    }

    /// Returns whether a member's vote counts, or may count again: an uncommitted change may be
    /// undone.
    pub(crate) fn may_vote(&self, id: u64) -> bool {
        let now = self.membership();
        let changed_at = now.log_id().map(|changed| changed.index);
        changed_at > self.committed() || now.voter_ids().any(|voter| voter == id)
    }

    /// Returns whether no other member has a vote, so that none can be elected. Unlike
    /// `SharedState::voters`, this does not lag behind raft.
    pub(crate) fn is_sole_voter(&self) -> bool {
        // `has_newest_state` is asked first, because it takes no lock of openraft.
        self.has_newest_state() || self.view().is_sole_voter()
    }

    /// Returns whether there is no other member, and no former member can have a newer state.
    pub(crate) fn has_newest_state(&self) -> bool {
        let last_membership = self.log.membership_end();
        self.shared
            .sole_member
            .has_newest_state(self.shared.applied(), last_membership)
    }

    /// Returns all other members that take part in raft, including learners.
    pub(crate) fn other_members(&self) -> Vec<u64> {
        let membership = self.membership();
        let ids = membership.nodes().map(|(id, _)| *id);
        ids.filter(|id| *id != self.shared.member_id).collect()
    }

    /// Returns the peer URLs under which raft knows a member; none if it does not know the member.
    pub(crate) fn registered_urls(&self, id: u64) -> Option<Vec<String>> {
        Some(self.membership().get_node(&id)?.peer_urls.to_vec())
    }

    pub(crate) fn other_voters(&self) -> Vec<u64> {
        let membership = self.membership();
        let voters = membership.voter_ids();
        voters.filter(|id| *id != self.shared.member_id).collect()
    }

    /// Returns the other voter with the longest log, of those for which `is_candidate` returns
    /// true. Only a leader knows the logs, so a follower returns none. A voter that cannot
    /// replicate is the last choice.
    pub(crate) fn most_up_to_date_voter(&self, is_candidate: impl Fn(u64) -> bool) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let voters = metrics.membership_config.voter_ids();
        voters
            .filter(|id| *id != self.shared.member_id && is_candidate(*id))
            .max_by_key(|id| {
                let can_replicate = self.shared.replication.can_follower_replicate(*id);
                (can_replicate, replication.get(id).copied().flatten())
            })
    }
}
