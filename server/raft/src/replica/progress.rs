//! How much of the log each member has, as the leader sees it.

use std::sync::atomic::Ordering::Relaxed;

use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;

use crate::replica::Replica;

/// A learner has caught up when it lacks no more entries than this.
const MAX_LEARNER_LAG: u64 = 128;

/// The progress of one member, as a number of log entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogProgress {
    /// The entries that the member has confirmed to its leader.
    pub replicated: u64,
    /// All entries of the log; 0 while the leader does not replicate to the member.
    pub total: u64,
}

impl Replica {
    /// Returns a member's progress as this member knows it; none if this member does not lead.
    pub(crate) fn local_progress(&self, member: u64) -> Option<LogProgress> {
        if !self.is_leader() {
            return None;
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(matched) = metrics.replication.as_ref()?.get(&member) else {
            return Some(LogProgress::default());
        };
        Some(LogProgress {
            replicated: matched.next_index(),
            total: metrics.last_log_index.map_or(0, |last| last + 1),
        })
    }

    /// Returns the length of the log; none if this member does not lead.
    pub(crate) fn log_length(&self) -> Option<u64> {
        let length = self.last_log_id().next_index();
        self.is_leader().then_some(length)
    }
}

/// What the leader knows about the other members.
pub(crate) trait PeerView {
    /// Returns whether the member responds and has almost all of the log.
    fn has_caught_up(&self, id: u64) -> bool;
    /// Returns whether the member responds.
    fn is_reachable(&self, id: u64) -> bool;
}

impl PeerView for Replica {
    fn has_caught_up(&self, id: u64) -> bool {
        // On a slow connection some entries are always in flight. So it is also enough to have the
        // entries that the log had an election ago.
        let earlier = self.earlier_length.load(Relaxed);
        let is_close = |LogProgress { replicated, total }| {
            replicated > 0 && (replicated + MAX_LEARNER_LAG >= total || replicated >= earlier)
        };
        self.is_reachable(id) && self.local_progress(id).is_some_and(is_close)
    }

    fn is_reachable(&self, id: u64) -> bool {
        self.peers.active_for(id).is_some()
    }
}
