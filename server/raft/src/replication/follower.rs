//! The checks with which a follower notices, once a second, that large messages do not pass. If
//! committed entries do not reach the follower, it reports no leader, so that clients move their
//! watches to another member. If its proposals get lost, it tells its leader in its responses to
//! heartbeats.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use openraft::LogIdOptionExt;

use super::report;
use crate::replica::Replica;

/// What this follower has received. Any change is progress.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Position {
    /// The number of committed entries in its log.
    committed: u64,
    /// A count that grows when bytes of an incomplete request or of a snapshot arrive.
    arrivals: u64,
}

#[derive(Default)]
pub(super) struct FollowerCheck {
    position: Position,
    stalled_for: Duration,
}

impl FollowerCheck {
    /// Publishes whether the leader's entries are blocked. `elapsed` is the time since the previous
    /// check.
    pub(super) fn check(&mut self, replica: &Replica, elapsed: Duration) {
        let state = &replica.shared.replication;
        // The log records its commit index lazily, so after a restart the state can be ahead of
        // that index. It stays so until the next write.
        let committed_in_log = replica.log.committed().next_index();
        let position = Position {
            committed: committed_in_log.max(replica.shared.applied()),
            arrivals: report::arrivals(replica),
        };

        let has_progress = self.position != position;
        self.position = position;
        let is_behind = position.committed < state.leader_committed.load(Relaxed);
        if has_progress || !is_behind || report::is_waiting_for_disk(replica) {
            self.stalled_for = Duration::ZERO;
            if state.blocked_leader.lock().take().is_some() {
                tracing::info!("entries of the leader arrive again");
            }
            return;
        }

        // Without heartbeats, the member reports no leader anyway.
        if replica.shared.leadership_machine().is_without_leader() {
            return;
        }
        let Some(leader) = replica.view().leader else {
            return;
        };
        self.stalled_for += elapsed;

        // The follower waits twice as long as the leader, so that the leader can hand over first.
        let has_lasted = self.stalled_for >= replica.timeouts.replication_timeout * 2;
        if !has_lasted || leader == replica.shared.member_id {
            return;
        }

        let previous = state.blocked_leader.lock().replace(leader);
        if previous != Some(leader) {
            tracing::warn!(
                remote_peer_id = format_args!("{leader:x}"),
                "heartbeats of the leader arrive, but its entries do not; this member reports no \
                 leader until they do; the network probably drops large packets, check the MTU"
            );
        }
    }
}

/// Publishes whether the large proposals of this follower keep getting lost. The published value is
/// the term in which they do, or 0 if they do not.
pub(super) fn check_proposals(replica: &Replica) {
    let state = &replica.shared.replication;
    let term = replica.shared.leadership().term;
    let timeout = replica.timeouts.replication_timeout;
    let lost_proposals = &state.lost_proposals;
    let is_lasting = lost_proposals
        .lock()
        .is_lasting(Instant::now(), term, timeout);
    if !is_lasting {
        state.lost_proposals_term.store(0, Relaxed);
        return;
    }

    let previous_term = state.lost_proposals_term.swap(term, Relaxed);
    if previous_term != term {
        let leader = replica.vote().leader_id.voted_for;
        tracing::warn!(
            remote_peer_id = format_args!("{leader:x}"),
            "large proposals do not reach the leader, so their writes fail; the network probably \
             drops large packets, check the MTU"
        );
    }
}
