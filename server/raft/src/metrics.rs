//! The metrics of the raft group for `/metrics`, and the log lines that etcd writes when it counts
//! the same events.

use std::time::{Duration, Instant};

use crate::error::ProposeError;

metastore_metrics::metrics! {
    pub(crate) struct GroupMetrics {
        /// A leader that returns after it was lost counts as a change, too.
        leader_changes: Counter = "etcd_server_leader_changes_seen_total", "The number of leader changes seen.";
        failed_proposals: Counter = "etcd_server_proposals_failed_total", "The total number of failed proposals seen.";
        slow_read_indexes: Counter = "etcd_server_slow_read_indexes_total", "The total number of pending read indexes not in sync with leader's or timed out read index requests.";
        failed_read_indexes: Counter = "etcd_server_read_indexes_failed_total", "The total number of failed read indexes seen.";
        late_heartbeats: Counter = "etcd_server_heartbeat_send_failures_total", "The total number of leader heartbeat send failures (likely overloaded from slow disk).";
        damage_findings: Counter = "metastore_storage_damage_found_total", "How often a second read has confirmed that a data file is corrupt.";
        scrubs: Counter = "metastore_storage_scrubs_total", "Finished passes of the scrub over the state and the raft log.";
        installing: Gauge = "etcd_server_snapshot_apply_in_progress_total", "1 if the server is applying the incoming snapshot. 0 if none.";
        state_sending: Histogram(0.01, 2.0, 17) = "etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of backend snapshots.";
        state_sync: Histogram(0.001, 2.0, 14) = "etcd_snap_db_fsync_duration_seconds", "The latency distributions of fsyncing .snap.db file";
        state_saving: Histogram(0.1, 2.0, 10) = "etcd_snap_db_save_total_duration_seconds", "The total latency distributions of v3 snapshot save";
    }
}

impl GroupMetrics {
    /// Counts and logs a slow ReadIndex request. The text is etcd's, because alert rules look for
    /// it, although nothing is retried here.
    #[cold]
    pub(crate) fn report_slow_read_index(&self, took: Duration, limit: Duration) {
        self.slow_read_indexes.inc();
        tracing::warn!(?took, retry_timeout = ?limit, "waiting for ReadIndex response took too long, retrying");
    }

    /// Counts and logs a ReadIndex round that has timed out.
    #[cold]
    pub(crate) fn report_read_index_timeout(&self, timeout: Duration) {
        self.slow_read_indexes.inc();
        tracing::warn!(
            ?timeout,
            "timed out waiting for read index response (local node might have slow network)"
        );
    }

    /// Starts a proposal, which counts as failed if the guard is dropped before
    /// [`ProposalGuard::finish`].
    pub(crate) fn start_proposal(&self) -> ProposalGuard<'_> {
        ProposalGuard {
            metrics: self,
            settled: false,
        }
    }
}

/// Stands for a command that waits for its outcome, and counts the command if it fails.
pub(crate) struct ProposalGuard<'a> {
    metrics: &'a GroupMetrics,
    /// Whether the command has ended in a way that does not count as a failure.
    settled: bool,
}

impl ProposalGuard<'_> {
    /// Records the outcome of the command. A command that was never accepted, or that was pending
    /// when raft stopped, does not count as failed (etcd: `processInternalRaftRequestOnce` in
    /// `server/etcdserver/v3_server.go`).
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
            self.metrics.failed_proposals.inc();
        }
    }
}

/// Detects late heartbeats from one leader to one member (etcd: `TimeoutDetector` of
/// `pkg/contention`).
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
        assert_eq!(metrics.failed_proposals.get(), 0);
        metrics
            .start_proposal()
            .finish::<()>(&Err(ProposeError::Timeout));
        drop(metrics.start_proposal());
        assert_eq!(metrics.failed_proposals.get(), 2);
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
