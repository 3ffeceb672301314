//! Changes the members, with the preconditions of etcd (`server/etcdserver/server.go`).
//!
//! Guarantees: when a change returns, it is effective on this member. A member is removed only if
//! the remaining voters have a quorum. The caller must have checked the format of peer URLs.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metastore_proto::commandpb::{
    MemberAdd, MemberPromote, MemberRemove, MemberUpdate, command::Request,
};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::membership::identity::member_id;
use metastore_state_machine::{Members, Response, StateView};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::Error;
use crate::metrics::NodeMetrics;
use crate::options::MemberRules;
use crate::status::Status;

/// A member counts as healthy when it has been reachable for this time. etcd requires 5 s
/// (HealthInterval) from the first connection on. This member measures from the first successful
/// request, which is later, so it requires less.
const HEALTHY_AFTER: Duration = Duration::from_millis(4_500);
/// Minimum part of the log that a learner needs for a promotion, in percent (etcd:
/// readyPercentThreshold).
const READY_PERCENT: u128 = 90;
/// Interval at which raft's progress is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time for which a removed member still responds to members that have not applied its removal
/// (etcd: stopWithDelay).
const STOP_DELAY: Duration = Duration::from_secs(1);
/// Maximum time that a removed leader waits for a new leader.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Membership {
    pub(crate) member_id: u64,
    pub(crate) rules: MemberRules,
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) metrics: Arc<NodeMetrics>,
}

impl Membership {
    /// Adds a member. Returns its id and all members. Unless it is a learner, it becomes a voter as
    /// soon as it has caught up.
    pub async fn add_member(
        &self,
        peer_urls: Vec<String>,
        is_learner: bool,
    ) -> Result<(u64, Arc<Members>), Error> {
        if self.rules.strict {
            self.raft.probe_members().await;
            may_add(&self.view.members(), is_learner, |id| self.is_healthy(id))
                .inspect_err(|error| self.warn_rejected_addition(&peer_urls, error))?;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = i64::try_from(now.unwrap_or_default().as_secs()).unwrap_or(i64::MAX);
        let id = member_id(&peer_urls, "", Some(seconds));
        let addition = MemberAdd {
            member_id: id,
            peer_urls,
            is_learner,
            learners_max: u32::try_from(self.rules.learners_max).unwrap_or(u32::MAX),
        };
        let members = self.change_members(Request::MemberAdd(addition)).await?;
        Ok((id, members))
    }

    /// Removes a member permanently and returns the remaining ones. Returns when its vote no longer
    /// counts.
    pub async fn remove_member(&self, id: u64) -> Result<Arc<Members>, Error> {
        if self.rules.strict {
            self.raft.probe_members().await;
            let is_reachable = |id| self.is_reachable(id);
            let is_healthy = |id| self.is_healthy(id);
            may_remove(&self.view.members(), id, is_reachable, is_healthy)
                .inspect_err(|error| self.warn_rejected_removal(id, error))?;
        }
        let deadline = Instant::now() + self.raft.request_timeout();
        self.wait_for_quorum_without(id, deadline)
            .await
            .inspect_err(|error| self.warn_rejected_removal(id, error))?;
        let removal = MemberRemove { member_id: id };
        let members = self.change_members(Request::MemberRemove(removal)).await;
        // The caller may also stop the member if it is not found, because an earlier request has
        // removed it.
        if self.view.members().is_removed(id) && self.can_remove_vote(id).await {
            self.wait_vote_removed(id, deadline).await?;
        }
        members
    }

    /// Changes the peer URLs of a member. Returns all members.
    pub async fn update_member(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<Arc<Members>, Error> {
        let update = MemberUpdate {
            member_id: id,
            peer_urls,
        };
        self.change_members(Request::MemberUpdate(update)).await
    }

    /// Promotes a learner to a voter, if it has nearly the whole log. Returns all members.
    pub async fn promote_member(&self, id: u64) -> Result<Arc<Members>, Error> {
        self.raft
            .read_barrier()
            .await
            .map_err(Error::of_read_barrier)?;
        let members = self.view.members();
        if members.is_learner(id) {
            let progress = self.raft.progress(id).await?;
            if !is_learner_ready(progress.replicated, progress.total) {
                tracing::error!(
                    learner_ready_percent =
                        progress.replicated as f64 / progress.total.max(1) as f64,
                    ready_percent_threshold = READY_PERCENT as f64 / 100.0,
                    member = format_args!("{id:x}"),
                    "rejecting promote learner: learner is not ready"
                );
                return Err(Error::LearnerNotReady);
            }
        }
        if members.get(id).is_some() && self.rules.strict {
            may_promote(&members).inspect_err(|error| {
                // The name of the field is etcd's.
                tracing::warn!(
                    local_member_id = format_args!("{:x}", self.member_id),
                    requested_member_remove_id = format_args!("{id:x}"),
                    %error,
                    "rejecting member promote request; not enough healthy members"
                );
            })?;
        }
        let promotion = MemberPromote { member_id: id };
        let members = self
            .change_members(Request::MemberPromote(promotion))
            .await?;
        self.metrics.learners_promoted.inc();
        Ok(members)
    }

    /// Transfers leadership to a voter. Only the leader can do this. Returns when the other member
    /// is the leader.
    pub async fn move_leader(&self, target: u64) -> Result<(), Error> {
        if !self.status.borrow().is_leader() {
            return Err(Error::NotLeader);
        }
        let members = self.view.members();
        if members.get(target).is_none_or(|member| member.is_learner) {
            return Err(Error::BadLeaderTransferee);
        }
        let mut status = self.status.clone();
        let transfer = async {
            self.raft.transfer_leadership_to(target).await;
            // Another task updates the status, which the client may request next.
            let _ = status.wait_for(|status| status.leader == target).await;
        };
        let result = tokio::time::timeout(self.raft.request_timeout(), transfer).await;
        result.map_err(|_| Error::LeaderTransferTimeout)
    }

    /// Resolves when this member was removed from its cluster and can stop.
    pub async fn wait_removed(&self) {
        self.raft.wait_removed().await;
        sleep(STOP_DELAY).await;
        let mut status = self.status.clone();
        let succeeded = status.wait_for(|status| !status.is_leader());
        let _ = tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, succeeded).await;
    }

    /// Delays the stop of this member if it was removed and its vote still counts, for the request
    /// timeout at most. If it is one of two members, the other one could never lead without this
    /// vote.
    pub async fn wait_safe_to_stop(&self) {
        if !self.raft.is_removed() {
            return;
        }
        let deadline = Instant::now() + self.raft.request_timeout();
        let removed = self.wait_vote_removed(self.member_id, deadline);
        if removed.await.is_err() {
            tracing::warn!("stopping without confirmation of the removal");
        }
    }

    /// Returns whether the remaining voters have a quorum for their new membership. Strict rules
    /// have checked that before.
    async fn can_remove_vote(&self, id: u64) -> bool {
        let has_quorum = || self.remaining_voters(id) == RemainingVoters::HasQuorum;
        if self.rules.strict || has_quorum() {
            return true;
        }
        // A member may have returned during the removal.
        self.raft.probe_members().await;
        has_quorum()
    }

    /// Waits until the vote of a removed member no longer counts.
    async fn wait_vote_removed(&self, id: u64, deadline: Instant) -> Result<(), Error> {
        match timeout_at(deadline, self.raft.wait_vote_removed(id)).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(Error::Timeout),
        }
    }

    async fn change_members(&self, request: Request) -> Result<Arc<Members>, Error> {
        match self.raft.propose(command(request)).await??.response {
            Response::Members(members) => Ok(members),
            _ => Ok(self.view.members()),
        }
    }

    fn warn_rejected_addition(&self, peer_urls: &[String], error: &Error) {
        let reason = if matches!(error, Error::Unhealthy) {
            "local member has not been connected to majority peers, reconfigure breaks active quorum"
        } else {
            "not enough healthy members"
        };
        tracing::warn!(
            local_member_id = format_args!("{:x}", self.member_id),
            requested_member_add = peer_urls.join(","),
            %error,
            "rejecting member add request; {reason}"
        );
    }

    fn warn_rejected_removal(&self, id: u64, error: &Error) {
        let local_member_id = format!("{:x}", self.member_id);
        if matches!(error, Error::Unhealthy) {
            let voters = voting(&self.view.members());
            tracing::warn!(
                local_member_id,
                requested_member_remove = format_args!("{id:x}"),
                active_peers = voters.iter().filter(|(id, _)| self.is_healthy(*id)).count(),
                %error,
                "rejecting member remove request; local member has not been connected to all peers, reconfigure breaks active quorum"
            );
        } else {
            tracing::warn!(
                local_member_id,
                requested_member_remove_id = format_args!("{id:x}"),
                %error,
                "rejecting member remove request; not enough healthy members"
            );
        }
    }

    fn is_reachable(&self, id: u64) -> bool {
        id == self.member_id || self.raft.active_for(id).is_some()
    }

    fn is_healthy(&self, id: u64) -> bool {
        id == self.member_id || self.raft.active_for(id) >= Some(HEALTHY_AFTER)
    }

    fn remaining_voters(&self, id: u64) -> RemainingVoters {
        let voters = self.raft.voters();
        remaining_voters(&voters, &self.view.members(), id, |id| {
            self.is_reachable(id)
        })
    }

    /// Waits while the voters except `id` have no quorum, but will soon have one: a member that was
    /// added becomes a voter when it has caught up.
    async fn wait_for_quorum_without(&self, id: u64, deadline: Instant) -> Result<(), Error> {
        let strict = self.rules.strict;
        loop {
            match self.remaining_voters(id) {
                RemainingVoters::HasQuorum => return Ok(()),
                RemainingVoters::Unreachable { .. } if !strict => return Ok(()),
                RemainingVoters::Unreachable { is_growing: true }
                | RemainingVoters::Empty { is_growing: true }
                    if Instant::now() < deadline => {}
                RemainingVoters::Unreachable { .. } | RemainingVoters::Empty { .. } => {
                    return Err(Error::Unhealthy);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The remaining voters after the removal of a member. `is_growing` is true if another member will
/// soon become a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RemainingVoters {
    /// A quorum of them is reachable.
    HasQuorum,
    /// Too few of them are reachable.
    Unreachable { is_growing: bool },
    /// There are none.
    Empty { is_growing: bool },
}

/// Evaluates raft's `voters` without `id`.
fn remaining_voters(
    voters: &[u64],
    members: &Members,
    id: u64,
    is_reachable: impl Fn(u64) -> bool,
) -> RemainingVoters {
    let remaining: Vec<u64> = voters
        .iter()
        .copied()
        .filter(|voter| *voter != id)
        .collect();
    let reachable = remaining
        .iter()
        .filter(|voter| is_reachable(**voter))
        .count();
    let is_enough = !remaining.is_empty() && reachable >= quorum(remaining.len());
    if !voters.contains(&id) || is_enough {
        return RemainingVoters::HasQuorum;
    }
    let is_pending = |id: u64| !voters.contains(&id) && is_reachable(id);
    let mut voting_members = members.iter().filter(|member| !member.is_learner);
    let is_growing = voting_members.any(|member| is_pending(member.id));
    if remaining.is_empty() {
        RemainingVoters::Empty { is_growing }
    } else {
        RemainingVoters::Unreachable { is_growing }
    }
}

/// Returns whether a learner has enough entries of the log for a promotion. The numbers can come
/// from another member.
fn is_learner_ready(replicated: u64, total: u64) -> bool {
    total > 0 && u128::from(replicated) * 100 >= u128::from(total) * READY_PERCENT
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the ids of the voters, and whether each has ever started.
fn voting(members: &Members) -> Vec<(u64, bool)> {
    let voters = members.iter().filter(|member| !member.is_learner);
    voters
        .map(|member| (member.id, !member.name.is_empty()))
        .collect()
}

fn started(voters: &[(u64, bool)]) -> usize {
    voters.iter().filter(|(_, started)| *started).count()
}

/// Follows mayAddMember and IsReadyToAddVotingMember.
fn may_add(
    members: &Members,
    is_learner: bool,
    is_healthy: impl Fn(u64) -> bool,
) -> Result<(), Error> {
    let voters = voting(members);
    // The second member can always be added, otherwise no cluster could grow.
    if voters.len() == 1 && started(&voters) == 1 {
        return Ok(());
    }
    let quorum = quorum(voters.len() + 1);
    if !is_learner && started(&voters) < quorum {
        return Err(Error::NotEnoughStartedMembers);
    }
    let healthy = voters.iter().filter(|(id, _)| is_healthy(*id)).count();
    if voters.len() > 1 && healthy < quorum {
        return Err(Error::Unhealthy);
    }
    Ok(())
}

/// Follows mayRemoveMember and IsReadyToRemoveVotingMember.
fn may_remove(
    members: &Members,
    id: u64,
    is_reachable: impl Fn(u64) -> bool,
    is_healthy: impl Fn(u64) -> bool,
) -> Result<(), Error> {
    if members.is_learner(id) {
        return Ok(());
    }
    let voters = voting(members);
    let remaining: Vec<_> = voters
        .iter()
        .copied()
        .filter(|voter| voter.0 != id)
        .collect();
    if started(&remaining) < quorum(remaining.len()) {
        return Err(Error::NotEnoughStartedMembers);
    }
    // An unreachable member does not contribute to the quorum.
    if !is_reachable(id) {
        return Ok(());
    }
    let healthy = voters.iter().filter(|(id, _)| is_healthy(*id)).count();
    if healthy < 1 + quorum(voters.len().saturating_sub(1)) {
        return Err(Error::Unhealthy);
    }
    Ok(())
}

/// Follows IsReadyToPromoteMember: the learner counts as started.
fn may_promote(members: &Members) -> Result<(), Error> {
    let voters = voting(members);
    if started(&voters) + 1 < quorum(voters.len() + 1) {
        Err(Error::NotEnoughStartedMembers)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::Member;

    use super::*;

    /// Creates the members of the API: voters and learners.
    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let member = |(id, is_learner): (u64, bool)| Member {
            id,
            is_learner,
            ..Member::default()
        };
        let voters = voters.iter().map(|id| (*id, false));
        let learners = learners.iter().map(|id| (*id, true));
        voters.chain(learners).map(member).collect()
    }

    #[test]
    fn a_removal_waits_only_for_reachable_members_that_become_voters() {
        use RemainingVoters::{Empty, HasQuorum, Unreachable};
        let check = |voters: &[u64], members: &Members, removed, unreachable: &[u64], expected| {
            let is_reachable = |id| !unreachable.contains(&id);
            let remaining = remaining_voters(voters, members, removed, is_reachable);
            assert_eq!(
                remaining, expected,
                "{voters:?} without {removed}, {unreachable:?} down"
            );
        };
        let (four, two) = (members(&[1, 2, 3, 4], &[]), members(&[1, 2], &[]));
        check(&[1, 2, 3], &four, 2, &[3], Unreachable { is_growing: true });
        check(&[1, 2, 3, 4], &four, 2, &[3], HasQuorum);
        check(&[1], &two, 1, &[], Empty { is_growing: true });
        check(&[1, 2], &two, 1, &[], HasQuorum);
        // Neither an unreachable member nor a learner becomes a voter.
        let stuck = Unreachable { is_growing: false };
        check(&[1, 2, 3], &four, 2, &[3, 4], stuck);
        check(&[1, 2, 3], &members(&[1, 2, 3], &[4]), 2, &[3], stuck);
        check(
            &[1],
            &members(&[1], &[4]),
            1,
            &[],
            Empty { is_growing: false },
        );
        // A member without a vote can be removed without a reachable quorum.
        check(&[1, 2, 3], &four, 4, &[1, 2, 3, 4], HasQuorum);
    }

    #[test]
    fn a_learner_is_ready_with_nine_tenths_of_the_log() {
        assert!(!is_learner_ready(0, 0));
        assert!(!is_learner_ready(89, 100));
        assert!(is_learner_ready(90, 100));
        assert!(!is_learner_ready(u64::MAX / 2, u64::MAX));
        assert!(is_learner_ready(u64::MAX, u64::MAX));
    }
}
