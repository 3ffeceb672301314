//! Decides from the history report of another member whether this member works with it, and whether
//! this member must stop. Reports arrive with Hello messages, with vote requests, and with the
//! first requests of a leader. This module does no I/O.
//!
//! Guarantees: if two quorums have different histories, at most one of them stops. A member of a
//! quorum stops only if more members have started on the other side: all that have started on its
//! own side, and at least one more. A member has *started* if it has published its client URLs.
//!
//! A candidate gets no vote if it lacks an entry that another member is known to have applied.
//! Unless a member has lost data, such a candidate cannot win anyway.
//!
//! A `Difference` is a proof that two histories differ:
//!
//! - `Entries`: the members have committed different entries within the given number of entries.
//! - `Term`: the sender still leads, although this member has committed entries of a later term.
//! - `Leaders`: the members have had different leaders in one term.
//! - `Members`: the sender is a stranger.
//! - The other kinds mean different origins, imports from etcd, or checksums of the applied
//!   entries.
//!
//! In a report, `members` and `started_members` are ids, but `voters` is only a count. `is_leader`
//! says that the sender leads a quorum. `origin` is none if the sender has applied nothing, or runs
//! the first release.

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
    /// This member stops although it has a leader: its quorum has gone back to older data of the
    /// cluster that the sender leads.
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
    /// restarts or receives a snapshot. Its data may then be different, so what was found before is
    /// forgotten.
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
            // quorum. So this difference lasts only while the sender claims to lead. If the caller
            // has passed a `vote`, the difference is dropped here, because `check_leader` below
            // looks for it again.
            Difference::Term(_) => report.is_leader && vote.is_none(),
            // Any other difference is kept, unless the sender now runs an earlier version, whose
            // report has no `applied` history. Such a report is judged without what was remembered.
            _ => report.applied.is_some(),
        });

        // The first of four sources counts: the comparison of the two reports, the remembered
        // difference, the check of a leader (only with a `vote`), and the check by a sole voter.
        let found = difference::find(&local.report, &report)
            .or(known)
            .or_else(|| check_leader(local, vote?, &report))
            .or_else(|| check_sole_voter(local, id, &report));

        // A member with a leader belongs to a working quorum, which yields only if it has gone back
        // to older data of the sender's cluster. A member without a leader yields unless its own
        // side can still become a quorum.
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
            // A witness must be a member without any known difference to this one. A sole voter is
            // also compared with the candidate: it may be a founder that was rolled back, and
            // commits entries by itself. Those entries prove nothing against a candidate with
            // another history.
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

        // No other member is a witness, so the last committed entry of this member decides.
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
/// has never added the sender. That is known only after this member has replayed its log, which may
/// still add the sender.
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
            // The other differences do not show which side is wrong: the sender may be a learner of
            // this member, and have the wrong data itself. So they are proof only if the sender's
            // cluster has several voters, unlike the data of this member.
            _ => report.voters > 1,
        };
    local.voters == [local.id]
        && report.members.contains(&local.id.get())
        && is_proof
        && !is_separated(local, id, report)
}

/// Returns whether an administrator has separated this member from the sender. Either this member
/// was restored, and the sender's data is not from that restore. Or this member has removed the
/// sender, or a member that the sender lists.
fn is_separated(local: &Local, id: MemberId, report: &HistoryReport) -> bool {
    let members = report.members.iter().copied().map(MemberId::new);
    difference::is_restored_without(&local.report, report)
        || members.chain([id]).any(|id| local.removed.contains(&id))
}

/// Returns whether this member's quorum has only gone back to older data of the sender's cluster:
/// all members that have started here have also run there, and further members have run there, too.
/// The sender can never find the same about this member. A sender that is its only voter supersedes
/// no quorum.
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

    // If an administrator has restored the sender's snapshot file a second time, the new cluster
    // has the sender's origin, and looks like an older copy. It must not stop. Only a real copy has
    // a proposal in common with the sender, because each proposal contains a random number.
    let is_restored = local.report.origin.is_some_and(|origin| origin != 0);
    !is_restored || has_common_proposal(&local.report, report)
}

/// Returns whether this member and the voters that the sender does not list are a quorum.
///
/// The sender may lead founders that were emptied or rolled back, and that have forgotten the
/// voters which were added later. Those voters may only be starting late. Together with this member
/// they then form the quorum for which the sender stops. That could not happen if this member had
/// stopped first.
fn can_regain_quorum(local: &Local, report: &HistoryReport) -> bool {
    // A sole voter waits for no other one. Nor does this member hold out against a sender that was
    // restored, if its own data is not from that restore.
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

/// Returns the index and the checksum of the first proposal in each run of a report. A report has
/// no checksums of the single proposals between a run's first and last one.
fn first_proposals(report: &HistoryReport) -> Vec<Checkpoint> {
    let runs = report.applied.iter().flat_map(|history| &history.runs);
    runs.filter_map(|run| run.first_proposal).collect()
}

/// Returns whether the sender leads a quorum of a cluster that lists this member. A founder that
/// has lost its data leads, too, but as its only voter. So a sole voter counts only if this member
/// has no vote itself, as a learner has none.
fn leads_this_cluster(local: &Local, report: &HistoryReport) -> bool {
    let is_quorum = report.voters > 1 || !local.voters.contains(&local.id);
    report.is_leader && is_quorum && report.members.contains(&local.id.get())
}
