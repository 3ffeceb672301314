//! Decides from the history report of another member whether this member works with it, and whether
//! this member must stop. Reports arrive with Hello messages, with vote requests, and with the
//! first requests of a leader. This module does no I/O.
//!
//! Guarantees: if two quorums have different histories, at most one of them stops. It stops only
//! for a leader in whose cluster all its started members have run, and further ones, too. A member
//! has *started* if it has published its client URLs.
//!
//! A candidate gets no vote if it lacks an entry that another member is known to have applied.
//! Unless a member has lost data, such a candidate cannot win anyway.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_proto::peerpb::{Checkpoint, HistoryReport, LogId};

use super::difference::{self, Difference, lacks, last_applied};
use crate::types::Vote;

/// Above this number, the reports of senders that are not members are dropped.
const MAX_REPORTS: usize = 64;

/// The state of this member at the arrival of a report.
#[derive(Debug, Clone)]
pub(crate) struct Local {
    pub(crate) id: MemberId,
    pub(crate) report: HistoryReport,
    /// The last vote in the member's log. It is `committed` if its candidate has won the term.
    pub(crate) vote: Option<Vote>,
    /// The last entry that the member knows to be committed.
    pub(crate) committed: Option<LogId>,
    /// Whether the member has received nothing from any leader.
    pub(crate) is_blank: bool,
    pub(crate) has_leader: bool,
    pub(crate) voters: Vec<MemberId>,
    /// The members that were removed from the cluster.
    pub(crate) removed: Vec<MemberId>,
    /// Whether the member has applied the whole log that it had at its start.
    pub(crate) has_replayed: bool,
}

/// What this member does about the sender of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accept,
    /// This member neither follows the sender nor votes for it.
    Reject(Difference),
    /// This member stops: it has no data, but the sender knows that it has run before.
    Emptied,
    /// This member stops: according to its own data it is the only voter, but that data is not the
    /// newest of its cluster.
    Outdated(Difference),
    /// This member stops: it has no leader, and the sender leads a quorum with another history.
    Diverged(Difference),
    /// This member stops although it has a leader: the sender leads what its cluster has become.
    Superseded(Difference),
}

/// The last report of each other member.
#[derive(Debug)]
pub(crate) struct PeerReports {
    peers: BTreeMap<MemberId, Peer>,
    /// How long a leader with another history must keep its quorum before this member stops for it.
    /// A leader that has lost its quorum does not notice that at once.
    confirmation_time: Duration,
}

#[derive(Debug, Default)]
struct Peer {
    report: HistoryReport,
    /// The `state_id` of this member when the report arrived. That id changes when a member
    /// restarts or receives a snapshot.
    local_state_id: u64,
    /// The last vote with which the sender was checked as a leader.
    vote: Option<Vote>,
    difference: Option<Difference>,
    /// Since when the sender leads a quorum with another history, to which this member must yield.
    leads_since: Option<Instant>,
}

impl PeerReports {
    pub(crate) fn new(confirmation_time: Duration) -> Self {
        Self {
            peers: BTreeMap::new(),
            confirmation_time,
        }
    }

    /// Judges and stores the report of member `id`. `vote` is the sender's vote, if the report has
    /// come with a request that it has sent as a leader.
    pub(crate) fn judge(
        &mut self,
        now: Instant,
        local: &Local,
        id: MemberId,
        vote: Option<Vote>,
        report: HistoryReport,
    ) -> Verdict {
        if local.is_blank && report.started_members.contains(&local.id.get()) {
            return Verdict::Emptied;
        }

        if self.peers.len() >= MAX_REPORTS {
            self.peers
                .retain(|id, _| local.report.members.contains(&id.get()));
        }
        let peer = self.peers.entry(id).or_default();
        if peer.local_state_id != local.report.state_id || peer.report.state_id != report.state_id {
            *peer = Peer::default();
        }

        // Members keep the checksums of earlier indexes only for a while, so the proof of a
        // difference expires. A known difference is therefore remembered until one of the two
        // members restarts or receives a snapshot.
        let known = peer.difference.filter(|known| match known {
            // The sender may be a former leader of this history, which soon notices that it has no
            // quorum. So this difference lasts only while the sender claims to lead. With a vote,
            // `check_leader` below checks it again.
            Difference::Term(_) => report.is_leader && vote.is_none(),
            // The report of an earlier version has no history, so it is judged by itself.
            _ => report.applied.is_some(),
        });
        let found = difference::find(&local.report, &report)
            .or(known)
            .or_else(|| check_leader(local, vote?, &report))
            .or_else(|| check_sole_voter(local, id, &report));

        // A member with a leader belongs to a working quorum, which yields only if the sender's
        // cluster is a later stage of it. A member without a leader yields unless its own side can
        // still become a quorum.
        let must_yield = if local.has_leader {
            is_superseded(local, id, &report)
        } else {
            !can_regain_quorum(local, &report)
        };
        let is_rival_leader = found.is_some() && leads_this_cluster(local, &report) && must_yield;
        let leads_since = if is_rival_leader {
            Some(peer.leads_since.unwrap_or(now))
        } else {
            None
        };
        *peer = Peer {
            report,
            local_state_id: local.report.state_id,
            vote: vote.or(peer.vote),
            difference: found,
            leads_since,
        };

        let is_confirmed = |since| now - since >= self.confirmation_time;
        let has_lasted = peer.leads_since.is_some_and(is_confirmed);
        match found {
            None => Verdict::Accept,
            Some(found) if is_outdated(local, id, &peer.report, found) => Verdict::Outdated(found),
            Some(found) if has_lasted && local.has_leader => Verdict::Superseded(found),
            Some(found) if has_lasted => Verdict::Diverged(found),
            Some(found) => Verdict::Reject(found),
        }
    }

    /// Compares the last reports with the entries that this member has applied since.
    pub(crate) fn compare_again(&mut self, own: &HistoryReport) {
        for peer in self.peers.values_mut() {
            if peer.difference.is_none() {
                peer.difference = difference::find(own, &peer.report);
            }
        }
    }

    /// Returns whether the leader with this vote has sent a report, and no difference is known.
    pub(crate) fn has_accepted(&self, vote: Vote) -> bool {
        let peer = self.peers.get(&vote.leader_id.voted_for);
        peer.is_some_and(|peer| peer.vote == Some(vote) && peer.difference.is_none())
    }

    pub(crate) fn differs_from(&self, id: MemberId) -> bool {
        let peer = self.peers.get(&id);
        peer.is_some_and(|peer| peer.difference.is_some())
    }

    /// Returns a witness against a candidate: a member with this history, possibly this member
    /// itself, that has committed an entry which the candidate lacks.
    pub(crate) fn find_witness(
        &self,
        local: &Local,
        candidate: &HistoryReport,
    ) -> Option<MemberId> {
        for (id, peer) in &self.peers {
            // A founder that was rolled back is its only voter, and commits entries by itself.
            // These prove nothing against a candidate with another history.
            let is_fork =
                peer.report.voters == 1 && difference::find(candidate, &peer.report).is_some();
            let has_same_history = local.report.members.contains(&id.get())
                && !is_fork
                && peer.difference.is_none()
                && difference::find(&local.report, &peer.report).is_none();
            let is_missing = |entry| lacks(candidate, entry);
            if has_same_history && last_applied(&peer.report).is_some_and(is_missing) {
                return Some(*id);
            }
        }

        if lacks(candidate, local.committed?) {
            return Some(local.id);
        }
        None
    }
}

/// Checks a leader against raft's own guarantees, which openraft takes for granted: a term has one
/// leader, and that leader has all entries that were committed before. This check is needed because
/// a new leader has not applied anything yet that could show a difference.
fn check_leader(local: &Local, vote: Vote, report: &HistoryReport) -> Option<Difference> {
    let term = vote.leader_id.term;
    if report.is_leader && local.committed.is_some_and(|entry| entry.term > term) {
        return Some(Difference::Term(term));
    }

    // A member that has voted in a later term does not follow this leader anyway.
    let own = local.vote?;
    if own.leader_id.term > term {
        return None;
    }
    if own.committed && own.leader_id.term == term && own != vote {
        return Some(Difference::Leaders(term));
    }

    let committed = local.committed?;
    if committed.term < term && lacks(report, committed) {
        return Some(Difference::Entries(committed.index + 1));
    }
    None
}

/// If this member is the only voter, checks that the sender has nothing that this member lacks.
fn check_sole_voter(local: &Local, id: MemberId, report: &HistoryReport) -> Option<Difference> {
    if is_stranger(local, id, report) {
        return Some(Difference::Members);
    }
    if local.voters != [local.id] {
        return None;
    }

    let last = last_applied(report)?;
    if lacks(&local.report, last) {
        return Some(Difference::Entries(last.index + 1));
    }
    None
}

/// Returns whether the sender has data of this cluster, although this member is the only voter and
/// has never added the sender.
fn is_stranger(local: &Local, id: MemberId, report: &HistoryReport) -> bool {
    let is_known = local.report.members.contains(&id.get()) || local.removed.contains(&id);
    local.voters == [local.id] && local.has_replayed && !is_known && report.origin.is_some()
}

/// Returns whether a sender with another history proves that this member, the only voter in its own
/// data, has lost data.
fn is_outdated(local: &Local, id: MemberId, report: &HistoryReport, found: Difference) -> bool {
    let is_proof = is_stranger(local, id, report)
        || match found {
            Difference::Entries(_) => true,
            // The sender may be a former leader that does not know yet that it was replaced.
            Difference::Term(_) => false,
            // A learner can differ by its own fault, so the sender must know of other voters.
            _ => report.voters > 1,
        };
    local.voters == [local.id]
        && report.members.contains(&local.id.get())
        && is_proof
        && !is_separated(local, id, report)
}

/// Returns whether an administrator has separated this member from the sender, by a restore or by
/// removing members.
fn is_separated(local: &Local, id: MemberId, report: &HistoryReport) -> bool {
    let members = report.members.iter().copied().map(MemberId::new);
    difference::is_restored_without(&local.report, report)
        || members.chain([id]).any(|id| local.removed.contains(&id))
}

/// Returns whether this member's quorum has only gone back to an earlier stage of the sender's
/// cluster: all members that have started here have also run there, and further members have run
/// there, too. The sender can never find the same about this member.
fn is_superseded(local: &Local, id: MemberId, report: &HistoryReport) -> bool {
    let own = &local.report.started_members;
    let others = &report.started_members;
    let knows_all = others.contains(&local.id.get()) && own.iter().all(|id| others.contains(id));
    let knows_more = others
        .iter()
        .any(|id| *id != local.id.get() && !own.contains(id));
    if report.voters < 2 || !knows_all || !knows_more || is_separated(local, id, report) {
        return false;
    }

    // A second restore of the same file has the same origin as the first. Unlike an older copy, it
    // shares no proposal with the sender.
    let is_restored = local.report.origin.is_some_and(|origin| origin != 0);
    !is_restored || has_common_proposal(&local.report, report)
}

/// Returns whether this member and the voters that the sender does not list are a quorum. Those
/// voters may only be starting late. If this member stopped, they could not form the quorum that
/// makes the sender stop instead.
fn can_regain_quorum(local: &Local, report: &HistoryReport) -> bool {
    if local.voters.len() < 2 || difference::is_restored_without(report, &local.report) {
        return false;
    }
    let is_on_this_side = |id: &&MemberId| **id == local.id || !report.members.contains(&id.get());
    local.voters.iter().filter(is_on_this_side).count() > local.voters.len() / 2
}

fn has_common_proposal(one: &HistoryReport, other: &HistoryReport) -> bool {
    let others = first_proposals(other);
    first_proposals(one).iter().any(|own| others.contains(own))
}

fn first_proposals(report: &HistoryReport) -> Vec<Checkpoint> {
    let runs = report.applied.iter().flat_map(|history| &history.runs);
    runs.filter_map(|run| run.first_proposal).collect()
}

/// Returns whether the sender leads a quorum of a cluster that lists this member. A founder that
/// has lost its data leads, too, but it is its only voter, so it does not count against another
/// voter.
fn leads_this_cluster(local: &Local, report: &HistoryReport) -> bool {
    let is_quorum = report.voters > 1 || !local.voters.contains(&local.id);
    report.is_leader && is_quorum && report.members.contains(&local.id.get())
}
