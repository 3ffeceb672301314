//! Metrics of the raft group.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_histogram::{Histogram, HistogramSnapshot};
use metastore_peer::PeerCounters;
use metastore_wal as wal;

use crate::error::ProposeError;

/// The counters since the start.
#[derive(Debug, Clone, PartialEq)]
pub struct Counters {
    pub voters: usize,
    /// Term of the last log entry, committed or not; 0 if there is none.
    pub last_term: u64,
    /// Index of that entry, counted from 1 as in etcd.
    pub last_index: u64,
    /// How often a leader was found, including the same one after it was lost.
    pub leader_changes: u64,
    pub failed_proposals: u64,
    /// ReadIndex requests that took long, and rounds that timed out.
    pub slow_read_indexes: u64,
    /// ReadIndex rounds in which a request to the leader failed.
    pub failed_read_indexes: u64,
    /// Heartbeats that this member sent too late as the leader.
    pub late_heartbeats: u64,
    /// Whether a received snapshot is being installed.
    pub installing: bool,
    /// Seconds to send a snapshot to another member.
    pub state_sending: HistogramSnapshot,
    /// Seconds to make a received snapshot durable.
    pub state_sync: HistogramSnapshot,
    /// Seconds to receive a snapshot and make it durable.
    pub state_saving: HistogramSnapshot,
    /// The counters of the write-ahead log.
    pub log: wal::Metrics,
    /// The durations of the write-ahead log.
    pub log_times: wal::DurationHistograms,
    pub retained_log_bytes: u64,
    /// The counters of the other members, by ascending id.
    pub peers: Vec<PeerCounters>,
}

#[derive(Debug)]
pub(crate) struct GroupMetrics {
    pub(crate) leader_changes: AtomicU64,
    pub(crate) failed_proposals: AtomicU64,
    pub(crate) slow_read_indexes: AtomicU64,
    pub(crate) failed_read_indexes: AtomicU64,
    pub(crate) late_heartbeats: AtomicU64,
    pub(crate) installing: AtomicBool,
    pub(crate) state_sending: Histogram,
    pub(crate) state_sync: Histogram,
    pub(crate) state_saving: Histogram,
}

impl Default for GroupMetrics {
    fn default() -> Self {
        Self {
            leader_changes: AtomicU64::new(0),
            failed_proposals: AtomicU64::new(0),
            slow_read_indexes: AtomicU64::new(0),
            failed_read_indexes: AtomicU64::new(0),
            late_heartbeats: AtomicU64::new(0),
            installing: AtomicBool::new(false),
            state_sending: Histogram::exponential(0.01, 2.0, 17),
            state_sync: Histogram::exponential(0.001, 2.0, 14),
            state_saving: Histogram::exponential(0.1, 2.0, 10),
        }
    }
}

impl GroupMetrics {
    /// Marks the installation of a received snapshot until the guard is dropped.
    pub(crate) fn start_install(&self) -> InstallGuard<'_> {
        self.installing.store(true, Relaxed);
        InstallGuard(self)
    }

    /// Counts and logs a slow ReadIndex request. Alert rules look for etcd's text, although nothing is retried here.
    #[cold]
    pub(crate) fn report_slow_read_index(&self, took: Duration, limit: Duration) {
        self.slow_read_indexes.fetch_add(1, Relaxed);
        tracing::warn!(?took, retry_timeout = ?limit, "waiting for ReadIndex response took too long, retrying");
    }

    /// Counts and logs a ReadIndex round that has timed out.
    #[cold]
    pub(crate) fn report_read_index_timeout(&self, timeout: Duration) {
        self.slow_read_indexes.fetch_add(1, Relaxed);
        tracing::warn!(
            ?timeout,
            "timed out waiting for read index response (local node might have slow network)"
        );
    }

    /// Starts a proposal, which counts as failed if the guard is dropped before [`ProposalGuard::finish`].
    pub(crate) fn start_proposal(&self) -> ProposalGuard<'_> {
        ProposalGuard {
            metrics: self,
            settled: false,
        }
    }
}

/// The installation of a received snapshot.
pub(crate) struct InstallGuard<'a>(&'a GroupMetrics);

impl Drop for InstallGuard<'_> {
    fn drop(&mut self) {
        self.0.installing.store(false, Relaxed);
    }
}

/// A command that waits for its outcome.
pub(crate) struct ProposalGuard<'a> {
    metrics: &'a GroupMetrics,
    settled: bool,
}

impl ProposalGuard<'_> {
    /// Records the outcome of the command. A command that was never accepted, or that was pending when raft stopped,
    /// does not count as failed (etcd: `processInternalRaftRequestOnce` in `server/etcdserver/v3_server.go`).
    pub(crate) fn finish<T>(mut self, outcome: &Result<T, ProposeError>) {
        self.settled = matches!(
            outcome,
            Ok(_) | Err(ProposeError::TooManyRequests | ProposeError::Stopped)
        );
    }
}

impl Drop for ProposalGuard<'_> {
    fn drop(&mut self) {
        if !self.settled {
            self.metrics.failed_proposals.fetch_add(1, Relaxed);
        }
    }
}

/// Detects late heartbeats from one leader to one member (etcd: `TimeoutDetector` of `pkg/contention`).
#[derive(Debug)]
pub(crate) struct HeartbeatTimeoutDetector {
    limit: Duration,
    last: Option<Instant>,
}

impl HeartbeatTimeoutDetector {
    /// `interval` is the time between two heartbeats. After twice that time a heartbeat is late.
    pub(crate) fn new(interval: Duration) -> Self {
        Self {
            limit: interval * 2,
            last: None,
        }
    }

    /// Records a heartbeat. If it is late, returns by how much.
    pub(crate) fn observe_heartbeat(&mut self, now: Instant) -> Option<Duration> {
        let gap = now.saturating_duration_since(self.last.replace(now)?);
        (gap > self.limit).then(|| gap - self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timed_out_and_cancelled_commands_count_as_failed() {
        let metrics = GroupMetrics::default();
        metrics.start_proposal().finish(&Ok(()));
        metrics
            .start_proposal()
            .finish::<()>(&Err(ProposeError::TooManyRequests));
        assert_eq!(metrics.failed_proposals.load(Relaxed), 0);
        metrics
            .start_proposal()
            .finish::<()>(&Err(ProposeError::Timeout));
        drop(metrics.start_proposal());
        assert_eq!(metrics.failed_proposals.load(Relaxed), 2);
    }

    #[test]
    fn a_heartbeat_is_late_after_two_intervals() {
        let mut detector = HeartbeatTimeoutDetector::new(Duration::from_millis(100));
        let start = Instant::now();
        let results = [0, 150, 350, 551]
            .map(|millis| detector.observe_heartbeat(start + Duration::from_millis(millis)));
        assert_eq!(results, [None, None, None, Some(Duration::from_millis(1))]);
    }
}
