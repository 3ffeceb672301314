//! A background task that keeps raft's own membership in sync with the table of members in the
//! state.
//!
//! An administrator changes the table with a command, which takes effect when it is applied,
//! regardless of the leader. The leader then changes raft's membership, one entry at a time. A new
//! member starts as a learner and becomes a voter when it has caught up, because an unreachable
//! voter would count in every quorum. If its vote would not make the quorum larger, it becomes a
//! voter as soon as it responds, because it may be needed before it has caught up. A removed member
//! loses its vote.
//!
//! Guarantees: every new quorum overlaps every previous one; a new leader continues where the last
//! one stopped; a removed leader transfers its leadership before it loses its vote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_state_machine::Members;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};

use crate::leadership_io::transfer::transfer_leadership;
use crate::membership::log_growth::LogGrowth;
use crate::read::read_index::read_index;
use crate::replica::{PeerView, Replica};
use crate::types::{CommittedLeaderId, Membership, PeerNode, TypeConfig};

/// Interval between two checks of whether a member has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Pause after raft has rejected a change.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The best case, in which all members respond and have the whole log. If there is no next step in
/// this case, there is none in any other, so the leader need not poll.
struct AllCaughtUp;

impl PeerView for AllCaughtUp {
    fn has_caught_up(&self, _: MemberId) -> bool {
        true
    }

    fn is_reachable(&self, _: MemberId) -> bool {
        true
    }
}

/// The next change that the leader makes.
#[derive(Debug, Clone, PartialEq, Eq)]
enum MembershipStep {
    /// Updates the peer URLs of these members.
    UpdateNodes(BTreeMap<MemberId, PeerNode>),
    /// Replaces the voters and learners.
    ChangeVoters(Membership),
    /// Transfers leadership, because this member was removed.
    TransferLeadership,
}

/// Keeps raft's membership in sync while this member leads, and closes the connections to members
/// that have left.
pub(crate) async fn sync_membership(replica: Arc<Replica>) {
    let mut members = replica.shared.watch_members();
    let mut leadership = replica.shared.watch_leadership();
    let mut log = replica.raft.data_metrics();
    let mut growth = LogGrowth::default();
    while !replica.shared.is_stopped() {
        replica.peers.remove(|id| replica.is_removed(id));
        let last = replica.last_log_id();
        record_log_length(&replica, &mut growth);
        if replica.is_leader() && current_step(&replica, &*replica).is_some() {
            take_step(&replica).await;
        }

        // The leader polls if a member may be about to catch up, or if the log has grown recently.
        // It then reads the length of the log at intervals, because each entry would wake this
        // task. Otherwise it sleeps until the log grows, or until something else changes.
        let is_leader = replica.is_leader();
        let may_need_step = || current_step(&replica, &AllCaughtUp).is_some();
        let polls = is_leader && (growth.is_pending() || may_need_step());
        tokio::select! {
            changed = members.changed() => if changed.is_err() { return },
            changed = leadership.changed() => if changed.is_err() { return },
            () = replica.view_changed.notified() => {}
            () = replica.shared.wait_stopped() => return,
            // Only the end of the log is watched, because each response to a heartbeat changes the
            // other metrics.
            grown = log.wait_until(|now| now.last_log != last), if is_leader && !polls => if grown.is_err() { return },
            () = tokio::time::sleep(POLL_INTERVAL), if polls => {}
        }
    }
}

/// Makes the next change of raft's membership, if this member still leads.
async fn take_step(replica: &Replica) {
    let term = replica.shared.leadership().term;
    // A new leader may not have applied all entries of its predecessors. Its outdated table of
    // members could bring back members that were removed. So it first applies everything that is
    // committed. `read_index` returns none if no quorum confirms this member as the leader.
    let Some(index) = read_index(replica).await else {
        return;
    };
    replica.shared.wait_applied(index).await;

    let now = replica.membership();
    let Some(step) = current_step(replica, replica) else {
        return;
    };
    tracing::info!(?step, "changing raft's membership");

    // The change is valid only for this term and this membership. A member that has caught up with
    // this leader may lag far behind the next one.
    let base = [
        Precondition::CommittedLeaderId {
            committed_leader_id: CommittedLeaderId::new(term),
        },
        Precondition::LastMembershipLogId {
            last_membership_log_id: *now.log_id(),
        },
    ];
    let changed = match step {
        MembershipStep::UpdateNodes(nodes) => {
            let change = ChangeMembers::SetNodes(nodes);
            // With `true`, openraft would keep removed voters as learners. This change removes
            // none.
            replica.raft.change_membership_if(change, true, base).await
        }
        MembershipStep::ChangeVoters(next) => {
            let raft = &replica.raft;
            raft.append_membership(next, EntryPayload::Blank, base)
                .await
        }
        MembershipStep::TransferLeadership => {
            let members = replica.shared.members();
            let transfer = transfer_leadership(replica, |id| members.get(id.get()).is_some());
            let _ = tokio::time::timeout(replica.timeouts.max_election_time, transfer).await;
            return;
        }
    };

    if let Err(error) = changed {
        report(&error);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn report(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {}
        _ => tracing::warn!(error = %error, "failed to change raft's membership; retrying"),
    }
}

/// Records the length of the log, and publishes the length that it had `max_election_time` ago. A
/// member that has all entries up to that length counts as caught up. If that length is unknown, or
/// this member does not lead, `u64::MAX` is published, which no member reaches.
fn record_log_length(replica: &Replica, growth: &mut LogGrowth) {
    let earlier = match replica.log_length() {
        Some(length) => growth.record(Instant::now(), length, replica.timeouts.max_election_time),
        None => {
            *growth = LogGrowth::default();
            None
        }
    };
    replica
        .earlier_length
        .store(earlier.unwrap_or(u64::MAX), Relaxed);
}

/// Returns the [`next_step`] from this member's current state.
fn current_step(replica: &Replica, peers: &impl PeerView) -> Option<MembershipStep> {
    let members = replica.shared.members();
    let now = replica.membership();
    next_step(&members, now.membership(), replica.shared.member_id, peers)
}

/// Returns the next change from raft's membership `now` towards the table of members; none if they
/// match, or if the change has to wait.
///
/// Only one voter changes at a time, so that every quorum overlaps the previous ones. A removed
/// voter that does not respond is removed first, because it weakens the quorum. One that responds
/// is removed last, because it strengthens the quorum.
fn next_step(
    members: &Members,
    now: &Membership,
    leader: MemberId,
    peers: &impl PeerView,
) -> Option<MembershipStep> {
    if members.is_empty() {
        return None;
    }

    let updated = changed_nodes(members, now);
    if !updated.is_empty() {
        return Some(MembershipStep::UpdateNodes(updated));
    }

    let mut voters: BTreeSet<MemberId> = now.voter_ids().collect();
    let removed = |id: &MemberId| members.get(id.get()).is_none() && *id != leader;
    let lost = |id: &MemberId| removed(id) && !peers.is_reachable(*id);
    let promoted = |id: &MemberId| {
        let votes = members
            .get(id.get())
            .is_some_and(|member| !member.is_learner);
        // One more voter does not enlarge the quorum of an even number of voters.
        let costs_nothing = voters.len().is_multiple_of(2) && peers.is_reachable(*id);
        votes && !voters.contains(id) && (costs_nothing || peers.has_caught_up(*id))
    };

    if let Some(id) = voters.iter().copied().find(lost) {
        voters.remove(&id);
    } else if let Some(id) = now.nodes().map(|(id, _)| *id).find(promoted) {
        voters.insert(id);
    } else if let Some(id) = voters.iter().copied().find(removed) {
        voters.remove(&id);
    }

    let nodes = nodes(members, now, &voters);
    let next = Membership::new(vec![voters.clone()], nodes).ok()?;
    if next != *now {
        return Some(MembershipStep::ChangeVoters(next));
    }

    // Only the leader's own removal can be left, which needs another leader first.
    let can_lead = |id: &MemberId| *id != leader && members.get(id.get()).is_some();
    let is_removed = members.get(leader.get()).is_none();
    if is_removed && voters.iter().any(can_lead) {
        return Some(MembershipStep::TransferLeadership);
    }
    None
}

/// Returns the nodes of raft whose peer URLs differ from those in the table, with the new URLs.
fn changed_nodes(members: &Members, now: &Membership) -> BTreeMap<MemberId, PeerNode> {
    let mut changed = BTreeMap::new();
    for (id, node) in now.nodes() {
        if let Some(member) = members.get(id.get())
            && *member.peer_urls != *node.peer_urls
        {
            let updated = PeerNode {
                name: node.name.clone(),
                peer_urls: member.peer_urls.as_slice().into(),
            };
            changed.insert(*id, updated);
        }
    }
    changed
}

/// Returns all members that take part in raft: those in the table, and those that still have a
/// vote.
fn nodes(
    members: &Members,
    now: &Membership,
    voters: &BTreeSet<MemberId>,
) -> BTreeMap<MemberId, PeerNode> {
    let current = now.nodes().map(|(id, node)| (*id, node.clone()));
    let is_needed =
        |(id, _): &(MemberId, PeerNode)| members.get(id.get()).is_some() || voters.contains(id);
    let mut nodes: BTreeMap<MemberId, PeerNode> = current.filter(is_needed).collect();
    for member in members.iter() {
        let id = MemberId::new(member.id);
        nodes.entry(id).or_insert_with(|| PeerNode {
            name: member.name.as_str().into(),
            peer_urls: member.peer_urls.as_slice().into(),
        });
    }
    nodes
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::Member;

    use super::*;
    use crate::log::initial::{INITIAL_LOG_POSITION, encode_continued_membership};
    use crate::types::decode_stored_membership;

    const M1: MemberId = MemberId::new(1);
    const M2: MemberId = MemberId::new(2);

    /// The members that respond, and those of them that have caught up.
    struct TestPeers(&'static [u64], &'static [u64]);

    impl PeerView for TestPeers {
        fn has_caught_up(&self, id: MemberId) -> bool {
            self.1.contains(&id.get())
        }

        fn is_reachable(&self, id: MemberId) -> bool {
            self.0.contains(&id.get())
        }
    }

    fn urls(id: u64) -> Vec<String> {
        vec![format!("http://peer{id}:2380")]
    }

    fn table(voters: &[u64], learners: &[u64]) -> Members {
        let member = |(id, is_learner): (u64, bool)| Member {
            id,
            peer_urls: urls(id),
            is_learner,
            ..Member::default()
        };
        let voters = voters.iter().map(|id| (*id, false));
        let learners = learners.iter().map(|id| (*id, true));
        voters.chain(learners).map(member).collect()
    }

    fn node(id: u64) -> PeerNode {
        PeerNode {
            peer_urls: urls(id).into(),
            ..PeerNode::default()
        }
    }

    fn raft(voters: &[u64], learners: &[u64]) -> Membership {
        let ids = voters.iter().chain(learners);
        let nodes: BTreeMap<_, _> = ids.map(|id| (MemberId::new(*id), node(*id))).collect();
        let voters = voters.iter().copied().map(MemberId::new).collect();
        Membership::new(vec![voters], nodes).expect("a membership")
    }

    const NO_PEERS: TestPeers = TestPeers(&[], &[]);

    fn change(voters: &[u64], learners: &[u64]) -> Option<MembershipStep> {
        Some(MembershipStep::ChangeVoters(raft(voters, learners)))
    }

    /// Member 1 leads.
    fn step(members: &Members, now: &Membership, peers: &TestPeers) -> Option<MembershipStep> {
        next_step(members, now, M1, peers)
    }

    #[test]
    fn a_new_member_becomes_a_voter_when_it_has_caught_up() {
        let (members, learning) = (table(&[1, 2], &[]), raft(&[1], &[2]));
        let (lagging, ready) = (TestPeers(&[2], &[]), TestPeers(&[2], &[2]));
        let alone = raft(&[1], &[]);
        assert_eq!(step(&members, &alone, &NO_PEERS), change(&[1], &[2]));
        assert_eq!(step(&members, &learning, &lagging), None);
        assert_eq!(step(&members, &learning, &ready), change(&[1, 2], &[]));
        assert_eq!(step(&members, &raft(&[1, 2], &[]), &ready), None);
        assert_eq!(step(&table(&[1], &[2]), &learning, &ready), None);
    }

    #[test]
    fn a_third_voter_is_added_immediately() {
        let members = table(&[1, 2, 3], &[]);
        let now = raft(&[1, 2], &[3]);
        let voting = change(&[1, 2, 3], &[]);
        assert_eq!(step(&members, &now, &TestPeers(&[2], &[2])), None);
        assert_eq!(step(&members, &now, &TestPeers(&[2, 3], &[2])), voting);
    }

    #[test]
    fn unreachable_voters_are_removed_before_reachable_ones() {
        let members = table(&[1, 2, 4], &[]);
        let now = raft(&[1, 2, 3], &[4]);
        let lost = change(&[1, 2], &[4]);
        assert_eq!(step(&members, &now, &TestPeers(&[2, 4], &[2, 4])), lost);
        let all = TestPeers(&[2, 3, 4], &[2, 3, 4]);
        let grown = change(&[1, 2, 3, 4], &[]);
        assert_eq!(step(&members, &now, &all), grown);
        let shrunk = change(&[1, 2, 4], &[]);
        assert_eq!(step(&members, &raft(&[1, 2, 3, 4], &[]), &all), shrunk);
    }

    #[test]
    fn a_removed_leader_transfers_leadership_when_another_member_can_lead() {
        let members = table(&[2], &[]);
        let lagging = TestPeers(&[2], &[]);
        assert_eq!(step(&members, &raft(&[1], &[2]), &lagging), None);
        let ready = TestPeers(&[2], &[2]);
        let voting = change(&[1, 2], &[]);
        assert_eq!(step(&members, &raft(&[1], &[2]), &ready), voting);
        let transfer = Some(MembershipStep::TransferLeadership);
        assert_eq!(step(&members, &raft(&[1, 2], &[]), &ready), transfer);
    }

    #[test]
    fn changed_peer_urls_are_updated() {
        let mut member = table(&[1], &[]).get(1).expect("a member").clone();
        member.peer_urls = urls(9);
        let members = std::iter::once(member).collect();
        let expected = Some(MembershipStep::UpdateNodes([(M1, node(9))].into()));
        assert_eq!(step(&members, &raft(&[1], &[]), &NO_PEERS), expected);
    }

    #[test]
    fn the_membership_of_a_continued_log_is_written_to_the_log_first() {
        let voters = BTreeSet::from([M1, M2]);
        let nodes = BTreeMap::from([(M1, node(1)), (M2, node(2))]);
        let bytes = encode_continued_membership(INITIAL_LOG_POSITION, voters, nodes);
        let stored = decode_stored_membership(&bytes.expect("encoded")).expect("decoded");
        // Member 2 has been removed by an entry after the state.
        let members = table(&[1], &[]);
        let Some(MembershipStep::UpdateNodes(nodes)) =
            step(&members, stored.membership(), &TestPeers(&[2], &[2]))
        else {
            panic!("the URLs must be replaced first")
        };
        assert_eq!(*nodes[&M1].peer_urls, *urls(1));
    }

    #[test]
    fn in_sync_members_need_no_step_whatever_their_state() {
        let voters: [&[u64]; 4] = [&[1, 2], &[1, 2, 3], &[2, 3], &[1]];
        let tables = voters.map(|voters| [table(voters, &[]), table(voters, &[4])]);
        let memberships = voters.map(|voters| [raft(voters, &[]), raft(voters, &[4])]);
        let mut in_sync = 0;
        for members in tables.as_flattened() {
            for now in memberships.as_flattened() {
                if next_step(members, now, M1, &AllCaughtUp).is_some() {
                    continue;
                }
                in_sync += 1;
                for peers in [NO_PEERS, TestPeers(&[2, 3], &[]), TestPeers(&[2, 4], &[4])] {
                    assert_eq!(step(members, now, &peers), None, "{members:?} {now:?}");
                }
            }
        }
        assert!(in_sync > 0);
    }

    #[test]
    fn needs_no_step_without_members() {
        assert_eq!(step(&Members::default(), &raft(&[1], &[]), &NO_PEERS), None);
    }
}
