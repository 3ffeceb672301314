//! What this member knows about entries and proposals that do not get through although heartbeats
//! do. The task that watches replication and the request handlers write it. Elections, transfers of
//! leadership and the metrics read it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use metastore_member_id::MemberId;
use metastore_metrics::Gauge;
use metastore_proto::peerpb::AppendResponse;
use parking_lot::Mutex;

use crate::shared_state::arrivals::Arrivals;
use crate::shared_state::lost_proposals::{LostProposals, MIN_LARGE_BYTES};

/// The ids of the sender and of the receiver of messages.
pub(crate) type Path = [MemberId; 2];

pub(crate) struct ReplicationState {
    /// The progress of the append requests that this follower is still receiving.
    pub(crate) arrivals: Mutex<Arrivals>,
    /// The large proposals of this follower that have not reached the leader.
    pub(crate) lost_proposals: Mutex<LostProposals>,
    /// Above 0 while a chunk of a snapshot is stored, or a snapshot is installed.
    pub(crate) snapshot_writes: Gauge,
    /// The number of committed entries according to the last heartbeat.
    pub(crate) leader_committed: AtomicU64,
    /// The term in which the proposals of this follower keep getting lost; 0 if they do not.
    pub(crate) lost_proposals_term: AtomicU64,
    /// The leader whose committed entries do not reach this follower.
    pub(crate) blocked_leader: Mutex<Option<MemberId>>,
    /// The followers that the entries of this leader do not reach.
    pub(crate) blocked_followers: Mutex<BTreeSet<MemberId>>,
    /// The blocked paths because of which this member has given up its leadership. They stay until
    /// it can lead again.
    pub(crate) handover_paths: Mutex<BTreeSet<Path>>,
    cannot_replicate: AtomicBool,
    /// The last response of each follower to this member's heartbeats, if it has reported a fault.
    follower_faults: Mutex<BTreeMap<MemberId, AppendResponse>>,
}

impl Default for ReplicationState {
    fn default() -> Self {
        Self {
            arrivals: Mutex::default(),
            lost_proposals: Mutex::default(),
            snapshot_writes: Gauge::new(),
            leader_committed: AtomicU64::new(0),
            lost_proposals_term: AtomicU64::new(0),
            blocked_leader: Mutex::default(),
            blocked_followers: Mutex::default(),
            handover_paths: Mutex::default(),
            cannot_replicate: AtomicBool::new(false),
            follower_faults: Mutex::default(),
        }
    }
}

impl ReplicationState {
    /// Records that a proposal of this member has reached its leader.
    pub(crate) fn record_arrival(&self, bytes: usize) {
        if bytes >= MIN_LARGE_BYTES {
            self.lost_proposals.lock().record_arrival(bytes);
        }
    }

    /// Records that the connection of a proposal to the leader of `term` was lost.
    pub(crate) fn record_loss(&self, term: u64, bytes: usize) {
        if bytes >= MIN_LARGE_BYTES {
            let mut lost = self.lost_proposals.lock();
            lost.record_loss(Instant::now(), term, bytes);
        }
    }

    /// Returns whether this member avoids leadership, because its entries did not get through and
    /// the others are a quorum without it.
    pub(crate) fn cannot_replicate(&self) -> bool {
        self.cannot_replicate.load(Relaxed)
    }

    pub(crate) fn set_cannot_replicate(&self, cannot_replicate: bool) {
        self.cannot_replicate.store(cannot_replicate, Relaxed);
    }

    /// Adds the faults of this member to its response to a heartbeat.
    pub(crate) fn add_faults(&self, response: &mut AppendResponse) {
        response.cannot_replicate = self.cannot_replicate();
        response.lost_proposals_term = self.lost_proposals_term.load(Relaxed);
    }

    /// Records the faults in a follower's response to a heartbeat.
    pub(crate) fn record_faults(&self, id: MemberId, response: &AppendResponse) {
        let mut faults = self.follower_faults.lock();
        if response.cannot_replicate || response.lost_proposals_term != 0 {
            faults.insert(id, *response);
        } else {
            faults.remove(&id);
        }
    }

    /// Returns false for a follower to which a transfer of leadership would fail, because entries
    /// do not reach it, or that would have to give the leadership up again.
    pub(crate) fn can_follower_replicate(&self, id: MemberId) -> bool {
        if self.blocked_followers.lock().contains(&id) {
            return false;
        }
        let faults = self.follower_faults.lock();
        faults.get(&id).is_none_or(|fault| !fault.cannot_replicate)
    }

    /// Returns the followers whose proposals do not reach this member, as the leader of `term`.
    pub(crate) fn followers_with_lost_proposals(&self, term: u64) -> BTreeSet<MemberId> {
        let faults = self.follower_faults.lock();
        let of_term = faults
            .iter()
            .filter(|(_, fault)| fault.lost_proposals_term == term);
        of_term.map(|(id, _)| *id).collect()
    }

    /// Returns the paths that large messages are known not to pass. `leader` is the current leader.
    pub(crate) fn blocked_paths(
        &self,
        local_id: MemberId,
        leader: Option<MemberId>,
    ) -> BTreeSet<Path> {
        let mut paths = self.handover_paths.lock().clone();
        paths.extend(
            self.blocked_followers
                .lock()
                .iter()
                .map(|id| [local_id, *id]),
        );
        paths.extend(self.blocked_leader.lock().map(|id| [id, local_id]));
        if self.lost_proposals_term.load(Relaxed) != 0 {
            paths.extend(leader.map(|id| [local_id, id]));
        }
        paths
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_blocked_follower_nor_one_that_has_handed_over_gets_the_leadership() {
        let state = ReplicationState::default();
        state.blocked_followers.lock().insert(MemberId::new(2));
        let response = AppendResponse {
            cannot_replicate: true,
            ..AppendResponse::default()
        };
        state.record_faults(MemberId::new(3), &response);

        let can_replicate = [2, 3, 4].map(|id| state.can_follower_replicate(MemberId::new(id)));
        assert_eq!(can_replicate, [false, false, true]);
    }
}
