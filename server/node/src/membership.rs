//! Serves the requests that add, remove, update and promote members, and that move the leader.
//! Before it proposes a change, it checks the same preconditions as etcd
//! (`server/etcdserver/server.go`). Most of these checks apply only with `--strict-reconfig-check`.
//!
//! The table of members in the state and the voters of raft can differ for a moment: raft gives an
//! added member a vote when it has caught up, and takes away the vote of a removed member after the
//! removal.
//!
//! Guarantees: when a change returns, it is effective on this member. A member is removed only if
//! the remaining voters have a quorum. The caller must have checked the format of peer URLs.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metastore_member_id::MemberId;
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

/// A member counts as healthy when it has responded to this one for this time without an
/// interruption. etcd requires 5 s (HealthInterval) from the first connection on. MetaStore
/// measures from the first successful request, which is later, so it requires less.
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

/// The part of a member that changes the members of its cluster.
pub struct Membership {
    pub(crate) member_id: MemberId,
    pub(crate) rules: MemberRules,
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) metrics: Arc<NodeMetrics>,
}

impl Membership {
    /// Adds a member, and returns its ID and all members. Unless the new member is a learner, it
    /// becomes a voter as soon as it has caught up.
    pub async fn add_member(
        &self,
        peer_urls: Vec<String>,
        is_learner: bool,
    ) -> Result<(MemberId, Arc<Members>), Error> {
        if self.rules.strict {
            // Call all members first, so that it is known which of them respond now.
            self.raft.probe_members().await;
            may_add(&self.view.members(), is_learner, |id| self.is_healthy(id))
                .inspect_err(|error| self.warn_rejected_addition(&peer_urls, error))?;
        }

        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = i64::try_from(now.unwrap_or_default().as_secs()).unwrap_or(i64::MAX);
        // Unlike that of a founder, the ID of an added member depends on the time, and not on the
        // cluster's token.
        let id = MemberId::new(member_id(&peer_urls, "", Some(seconds)));

        let addition = MemberAdd {
            member_id: id.get(),
            peer_urls,
            is_learner,
            learners_max: u32::try_from(self.rules.learners_max).unwrap_or(u32::MAX),
        };
        let members = self.change_members(Request::MemberAdd(addition)).await?;
        Ok((id, members))
    }

    /// Removes a member permanently, and returns the remaining members. The call returns when the
    /// vote of the removed member no longer counts.
    pub async fn remove_member(&self, id: MemberId) -> Result<Arc<Members>, Error> {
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

        let removal = MemberRemove {
            member_id: id.get(),
        };
        let members = self.change_members(Request::MemberRemove(removal)).await;

        // Wait even if the request has failed with "not found" because an earlier request has
        // removed the member: the caller may stop the member after that answer, too. If the
        // remaining voters have no quorum, the vote cannot be removed, so there is nothing to wait
        // for.
        if self.view.members().is_removed(id.get()) && self.can_remove_vote(id).await {
            self.wait_vote_removed(id, deadline).await?;
        }
        members
    }

    /// Changes the peer URLs of a member. Returns all members.
    pub async fn update_member(
        &self,
        id: MemberId,
        peer_urls: Vec<String>,
    ) -> Result<Arc<Members>, Error> {
        let update = MemberUpdate {
            member_id: id.get(),
            peer_urls,
        };
        self.change_members(Request::MemberUpdate(update)).await
    }

    /// Promotes a learner to a voter, if it has nearly the whole log. Returns all members.
    pub async fn promote_member(&self, id: MemberId) -> Result<Arc<Members>, Error> {
        self.raft
            .read_barrier()
            .await
            .map_err(Error::of_read_barrier)?;
        let members = self.view.members();
        // For an unknown ID or a voter, the state machine rejects the promotion when it is applied.
        if members.is_learner(id.get()) {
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

        if members.get(id.get()).is_some() && self.rules.strict {
            may_promote(&members).inspect_err(|error| {
                // etcd names this field `requested_member_remove_id` for a promotion, too.
                tracing::warn!(
                    local_member_id = format_args!("{:x}", self.member_id),
                    requested_member_remove_id = format_args!("{id:x}"),
                    %error,
                    "rejecting member promote request; not enough healthy members"
                );
            })?;
        }

        let promotion = MemberPromote {
            member_id: id.get(),
        };
        let members = self
            .change_members(Request::MemberPromote(promotion))
            .await?;
        self.metrics.learners_promoted.inc();
        Ok(members)
    }

    /// Transfers leadership to a voter. Only the leader can do this. Returns when the other member
    /// is the leader.
    pub async fn move_leader(&self, target: MemberId) -> Result<(), Error> {
        if !self.status.borrow().is_leader() {
            return Err(Error::NotLeader);
        }
        let members = self.view.members();
        if members
            .get(target.get())
            .is_none_or(|member| member.is_learner)
        {
            return Err(Error::BadLeaderTransferee);
        }

        let mut status = self.status.clone();
        let transfer = async {
            self.raft.transfer_leadership_to(target).await;
            // The client may request the status next, so wait until that shows the new leader.
            let _ = status
                .wait_for(|status| status.leader == Some(target))
                .await;
        };
        let result = tokio::time::timeout(self.raft.request_timeout(), transfer).await;
        result.map_err(|_| Error::LeaderTransferTimeout)
    }

    /// Resolves when this member was removed from its cluster and can stop.
    pub async fn wait_removed(&self) {
        self.raft.wait_removed().await;
        sleep(STOP_DELAY).await;
        // A removed leader first waits for its successor.
        let mut status = self.status.clone();
        let succeeded = status.wait_for(|status| !status.is_leader());
        let _ = tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, succeeded).await;
    }

    /// Delays the stop of this member if it was removed and its vote still counts, at most for the
    /// request timeout. If this is one of two members, the other one could never lead without this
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

    /// Returns whether the voters that remain without `id` have a quorum, which raft needs to take
    /// away that member's vote. With strict rules, that was checked before the removal.
    async fn can_remove_vote(&self, id: MemberId) -> bool {
        let has_quorum = || self.remaining_voters(id) == RemainingVoters::HasQuorum;
        if self.rules.strict || has_quorum() {
            return true;
        }
        // A member may have become reachable again during the removal.
        self.raft.probe_members().await;
        has_quorum()
    }

    /// Waits until the vote of a removed member no longer counts.
    async fn wait_vote_removed(&self, id: MemberId, deadline: Instant) -> Result<(), Error> {
        match timeout_at(deadline, self.raft.wait_vote_removed(id)).await {
            Ok(true) => Ok(()),
            // `false` means that the removed member is this one, and that it reaches no other
            // member.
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

    fn warn_rejected_removal(&self, id: MemberId, error: &Error) {
        let local_member_id = format!("{:x}", self.member_id);
        if matches!(error, Error::Unhealthy) {
            let voters = voting(&self.view.members());
            tracing::warn!(
                local_member_id,
                requested_member_remove = format_args!("{id:x}"),
                active_peers = voters.iter().filter(|voter| self.is_healthy(voter.id)).count(),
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

    fn is_reachable(&self, id: MemberId) -> bool {
        id == self.member_id || self.raft.active_for(id).is_some()
    }

    fn is_healthy(&self, id: MemberId) -> bool {
        // `active_for` is `None` for a member that does not respond, and `None` is less than any
        // duration.
        id == self.member_id || self.raft.active_for(id) >= Some(HEALTHY_AFTER)
    }

    fn remaining_voters(&self, id: MemberId) -> RemainingVoters {
        let voters = self.raft.voters();
        remaining_voters(&voters, &self.view.members(), id, |id| {
            self.is_reachable(id)
        })
    }

    /// Checks that the voters except `id` have a quorum. If they have none, but a member that was
    /// added will become a voter when it has caught up, this waits until `deadline`. Without
    /// `--strict-reconfig-check`, it only requires that some voter remains.
    async fn wait_for_quorum_without(&self, id: MemberId, deadline: Instant) -> Result<(), Error> {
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

/// The state of the voters that would remain after the removal of a member. `is_growing` is true if
/// another member will soon become a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RemainingVoters {
    /// A quorum of the remaining voters is reachable, or the member has no vote, so that its
    /// removal changes nothing.
    HasQuorum,
    /// Too few of the remaining voters are reachable.
    Unreachable { is_growing: bool },
    /// No voter would remain.
    Empty { is_growing: bool },
}

/// Determines what would remain of raft's `voters` after the removal of the member `id`.
fn remaining_voters(
    voters: &[MemberId],
    members: &Members,
    id: MemberId,
    is_reachable: impl Fn(MemberId) -> bool,
) -> RemainingVoters {
    let remaining: Vec<MemberId> = voters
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

    // A pending member is a voter in the table of members, but has no vote in raft yet. It must be
    // reachable, because it gets its vote only when it has caught up.
    let is_pending = |id: MemberId| !voters.contains(&id) && is_reachable(id);
    let mut voting_members = members.iter().filter(|member| !member.is_learner);
    let is_growing = voting_members.any(|member| is_pending(MemberId::new(member.id)));
    if remaining.is_empty() {
        RemainingVoters::Empty { is_growing }
    } else {
        RemainingVoters::Unreachable { is_growing }
    }
}

/// Returns whether a learner has enough entries of the log for a promotion. The numbers can come
/// from another member, so the computation must not overflow for any of them.
fn is_learner_ready(replicated: u64, total: u64) -> bool {
    total > 0 && u128::from(replicated) * 100 >= u128::from(total) * READY_PERCENT
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// A member that is not a learner.
#[derive(Clone, Copy)]
struct Voter {
    id: MemberId,
    /// Whether the member has ever started, which gives it a name.
    has_started: bool,
}

fn voting(members: &Members) -> Vec<Voter> {
    let voters = members.iter().filter(|member| !member.is_learner);
    voters
        .map(|member| Voter {
            id: MemberId::new(member.id),
            has_started: !member.name.is_empty(),
        })
        .collect()
}

fn started(voters: &[Voter]) -> usize {
    voters.iter().filter(|voter| voter.has_started).count()
}

/// Checks that the cluster keeps its quorum if a member is added (etcd: mayAddMember and
/// IsReadyToAddVotingMember).
fn may_add(
    members: &Members,
    is_learner: bool,
    is_healthy: impl Fn(MemberId) -> bool,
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
    let healthy = voters.iter().filter(|voter| is_healthy(voter.id)).count();
    // This check applies to a new learner, too. A single voter is exempt, because it can never be a
    // quorum of two.
    if voters.len() > 1 && healthy < quorum {
        return Err(Error::Unhealthy);
    }
    Ok(())
}

/// Checks that the cluster keeps its quorum if the member `id` is removed (etcd: mayRemoveMember
/// and IsReadyToRemoveVotingMember).
fn may_remove(
    members: &Members,
    id: MemberId,
    is_reachable: impl Fn(MemberId) -> bool,
    is_healthy: impl Fn(MemberId) -> bool,
) -> Result<(), Error> {
    if members.is_learner(id.get()) {
        return Ok(());
    }

    let voters = voting(members);
    let remaining: Vec<_> = voters
        .iter()
        .copied()
        .filter(|voter| voter.id != id)
        .collect();
    if started(&remaining) < quorum(remaining.len()) {
        return Err(Error::NotEnoughStartedMembers);
    }

    // An unreachable member does not contribute to the quorum, so its removal cannot harm.
    if !is_reachable(id) {
        return Ok(());
    }
    // `healthy` may include the member that is removed, so one more than the new quorum is
    // required.
    let healthy = voters.iter().filter(|voter| is_healthy(voter.id)).count();
    if healthy < 1 + quorum(voters.len().saturating_sub(1)) {
        return Err(Error::Unhealthy);
    }
    Ok(())
}

/// Checks that a quorum has started if a learner is promoted, where the learner counts as started
/// (etcd: IsReadyToPromoteMember).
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
            let is_reachable = |id: MemberId| !unreachable.contains(&id.get());
            let ids: Vec<_> = voters.iter().copied().map(MemberId::new).collect();
            let remaining = remaining_voters(&ids, members, MemberId::new(removed), is_reachable);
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
