//! Reports how much of the log a member has. The leader knows it; other members ask the leader.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use metastore_proto::peerpb::LogProgressRequest;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::error::ReadError;
use crate::replica::Replica;

/// A learner has caught up when it lacks no more entries than this.
const MAX_LEARNER_LAG: u64 = 128;
/// Time after which a request to the leader is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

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
        let entries = |last: Option<u64>| last.map_or(0, |last| last + 1);
        let progress = metrics.replication.as_ref()?.get(&member);
        Some(
            progress.map_or(LogProgress::default(), |matched| LogProgress {
                replicated: entries(matched.map(|log_id| log_id.index)),
                total: entries(metrics.last_log_index),
            }),
        )
    }

    /// As [`Self::local_progress`], but a quorum has confirmed that this member still leads. A replaced leader may have
    /// entries that no other member has.
    pub(crate) async fn confirmed_progress(&self, member: u64) -> Option<LogProgress> {
        let progress = self.local_progress(member)?;
        self.read_index().await?;
        Some(progress)
    }

    /// Returns the length of the log; none if this member does not lead.
    pub(crate) fn log_length(&self) -> Option<u64> {
        let metrics = self.raft.data_metrics();
        let last = metrics.borrow_watched().last_log;
        self.is_leader()
            .then(|| last.map_or(0, |last| last.index + 1))
    }

    /// Returns a member's progress from the current leader.
    pub(crate) async fn progress_from_leader(&self, member: u64) -> Result<LogProgress, ReadError> {
        let deadline = Instant::now() + self.timeouts.request_timeout;
        while Instant::now() < deadline {
            if self.shared.is_stopped() {
                return Err(ReadError::Stopped);
            }
            if let Some(progress) = self.confirmed_progress(member).await {
                return Ok(progress);
            }
            if let Some(progress) = self.request_progress(member).await {
                return Ok(progress);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Err(ReadError::Timeout)
    }

    async fn request_progress(&self, member_id: u64) -> Option<LogProgress> {
        let mut links = self.links(self.shared.leadership().leader)?;
        let request = links.calls.log_progress(LogProgressRequest { member_id });
        let limit = self.timeouts.request_timeout;
        let response = tokio::time::timeout(limit, request).await.ok()?.ok()?;
        let response = response.into_inner();
        response.leader.then_some(LogProgress {
            replicated: response.has,
            total: response.all,
        })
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
        // On a slow connection some entries are always in flight.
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
