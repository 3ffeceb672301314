//! The check with which a leader notices, once a second, that its entries do not reach some
//! followers, or that their proposals do not reach it. The leader reports these followers, and
//! hands leadership over if no quorum remains without them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metastore_member_id::MemberId;

use super::handover::Handovers;
use super::progress::{Answer, Followers, healthy_groups};
use super::report;
use crate::replica::{PeerView, Replica};
use crate::shared_state::replication::Path;

pub(super) struct LeaderCheck {
    /// The term to which `followers` belongs.
    term: u64,
    followers: Followers,
    /// Whether this member has already logged that no other member can take over.
    has_logged_stay: bool,
    handovers: Handovers,
}

impl LeaderCheck {
    pub(super) fn new(replica: &Replica) -> Self {
        Self {
            term: 0,
            followers: Followers::new(replica.timeouts.replication_timeout),
            has_logged_stay: false,
            handovers: Handovers::default(),
        }
    }

    /// `elapsed` is the time since the previous check.
    pub(super) async fn check(&mut self, replica: &Arc<Replica>, elapsed: Duration) {
        let term = replica.shared.leadership().term;
        if self.term != term {
            self.term = term;
            self.followers = Followers::new(replica.timeouts.replication_timeout);
            self.has_logged_stay = false;
            replica.shared.replication.blocked_followers.lock().clear();
        }
        if !replica.is_leader() {
            return;
        }

        let committed = replica.committed();
        self.ask_stalled_followers(replica, elapsed).await;
        let blocked = self.followers.blocked();
        publish(replica, &blocked);

        // Two faults count: entries do not reach the `blocked` followers, and the proposals of the
        // `unheard` ones do not reach this leader. The leader stays if neither fault exists, or if
        // a quorum remains without these followers and without those that do not answer.
        let unheard = replica
            .shared
            .replication
            .followers_with_lost_proposals(term);
        let local_id = replica.shared.member_id;
        let outgoing = blocked.iter().map(|id| [local_id, *id]);
        let incoming = unheard.iter().map(|id| [*id, local_id]);
        let paths: BTreeSet<Path> = outgoing.chain(incoming).collect();
        let is_connected = |id| self.followers.can_acknowledge(id) && !unheard.contains(&id);
        if paths.is_empty() || replica.view().is_quorum(is_connected) {
            self.has_logged_stay = false;
            return;
        }

        let successor = find_successor(replica).await;
        let is_same_term = replica.is_leader() && replica.shared.leadership().term == term;
        // A new commit shows that entries get through again. It shows nothing about lost proposals,
        // because small writes are committed even while large proposals get lost.
        let has_recovered = unheard.is_empty() && replica.committed() != committed;
        if !is_same_term || has_recovered {
            return;
        }

        if let Some(successor) = successor {
            self.handovers.begin(replica, successor, paths);
        } else if !self.has_logged_stay {
            self.has_logged_stay = true;
            tracing::error!(
                "this leader exchanges entries with no quorum, and the others are no healthy quorum \
                 without it; writes fail until the network or a member is repaired"
            );
        }
    }

    /// Asks each follower that has acknowledged nothing new whether bytes still arrive.
    async fn ask_stalled_followers(&mut self, replica: &Replica, elapsed: Duration) {
        let acknowledged = |id| Some((id, replica.local_progress(id)?.replicated));
        let members = replica.other_members().into_iter();
        let acknowledged = members.filter_map(acknowledged).collect();
        let stalled = self
            .followers
            .find_stalled(replica.log.length(), &acknowledged);

        // A leader that waits for its own disk may not have sent the entries yet.
        if report::has_long_sync(replica) {
            return;
        }
        let answers = stalled.iter().map(async |id| {
            if replica.is_reachable(*id) {
                report::ask(replica, *id, &[]).await
            } else {
                Answer::Missing
            }
        });
        for (id, answer) in stalled.iter().zip(join_all(answers).await) {
            self.followers.record(*id, &answer, elapsed);
        }
    }
}

/// Publishes the followers that entries do not reach, and logs the changes.
fn publish(replica: &Replica, blocked: &BTreeSet<MemberId>) {
    let published = &replica.shared.replication.blocked_followers;
    let previous = std::mem::replace(&mut *published.lock(), blocked.clone());
    for id in blocked.difference(&previous) {
        tracing::warn!(
            remote_peer_id = format_args!("{id:x}"),
            "heartbeats reach a member, but entries do not; the network probably drops large \
             packets, check the MTU"
        );
    }
    for id in previous.difference(blocked) {
        tracing::info!(
            remote_peer_id = format_args!("{id:x}"),
            "entries to a member are no longer known to be blocked"
        );
    }
}

/// Returns a voter whose large messages reach a healthy quorum that does not need this member.
async fn find_successor(replica: &Replica) -> Option<MemberId> {
    let voters = replica.other_voters();
    let questions = voters.iter().map(|id| report::ask(replica, *id, &voters));
    let mut reports = BTreeMap::new();
    for (id, answer) in voters.iter().zip(join_all(questions).await) {
        if let Answer::Report(report) = answer {
            reports.insert(*id, report);
        }
    }

    let view = replica.view();
    // Each voter that could lead has a group: itself, and the others of that kind that its large
    // pings have reached.
    let mut groups = healthy_groups(&reports);
    groups.retain(|_, group| view.is_quorum(|id| group.contains(&id)));
    replica.most_up_to_date_voter(|id| groups.contains_key(&id))
}
