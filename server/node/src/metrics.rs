//! The metrics of a member for applied commands, leases, defragmentation, repairs and backups. The
//! file also has [`ApplyTimer`], which the state machine calls for each command to measure it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_metrics::{BOOLEAN, metrics};
use metastore_proto::commandpb::Command;
use metastore_proto::commandpb::command::Request;
use metastore_state_machine::{Error, Observer, Outcome, Response};

use crate::request_kind::RequestKind;
use crate::request_text;

metrics! {
    pub struct NodeMetrics {
        applies: HistogramVec<3>(0.0001, 2.0, 20, [("op", RequestKind::NAMES), ("success", BOOLEAN), ("version", &["v3"])]) = "etcd_server_apply_duration_seconds", "The latency distributions of v2 apply called by backend.";
        /// The client API adds slow reads to this counter, too.
        slow_applies: Counter = "etcd_server_slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk).";
        leases_granted: Counter = "etcd_debugging_lease_granted_total", "The total number of granted leases.";
        leases_revoked: Counter = "etcd_debugging_lease_revoked_total", "The total number of revoked leases.";
        leases_renewed: Counter = "etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader.";
        leases_expired: Counter = "etcd_debugging_server_lease_expired_total", "The total number of expired leases.";
        lease_ttl: Histogram(1.0, 2.0, 24) = "etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.";
        learners_promoted: Counter = "etcd_server_learner_promote_successes", "The total number of successful learner promotions while this member is leader.";
        defragmenting: Gauge = "etcd_disk_defrag_inflight", "Whether or not defrag is active on the member. 1 means active, 0 means not.";
        defragmentation: Histogram(0.1, 2.0, 13) = "etcd_disk_backend_defrag_duration_seconds", "The latency distribution of backend defragmentation.";
        hash: Histogram(0.01, 2.0, 15) = "etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.";
        repairs: Counter = "metastore_repairs_total", "Repairs of this member that its data directory records.";
        last_repair: Gauge = "metastore_last_repair_timestamp_seconds", "Unix time of the last repair of this member; 0 if there was none.";
        backup_lag: Gauge = "metastore_backup_lag_seconds", "Time since the backups of --backup-dir were last up to date; 0 without the flag.";
        backup_bytes: Gauge = "metastore_backup_bytes", "Disk space of the backups of --backup-dir.";
        backup_errors: Counter = "metastore_backup_errors_total", "Failed attempts to write to --backup-dir.";
    }
}

impl NodeMetrics {
    /// Sets the number of repairs and the time of the last one. It must be called only once,
    /// because it adds to a counter. Once is enough, because each repair starts a new process.
    pub fn set_repairs(&self, count: u64, last_unix_time: u64) {
        self.repairs.add(count);
        self.last_repair.set(last_unix_time);
    }

    pub fn set_backup_lag(&self, lag: Duration) {
        self.backup_lag.set(lag.as_secs());
    }

    pub fn set_backup_bytes(&self, bytes: u64) {
        self.backup_bytes.set(bytes);
    }

    pub fn count_backup_error(&self) {
        self.backup_errors.inc();
    }

    /// Counts a command that was applied.
    fn applied(&self, command: &Command, outcome: &Outcome, took: Duration) {
        // The labels are indexes into the values of `op`, `success` and `version`.
        let labels = [
            RequestKind::of(command) as usize,
            usize::from(is_success(outcome)),
            0,
        ];
        self.applies.with(labels).observe_duration(took);

        match outcome.as_ref().map(|applied| &applied.response) {
            Ok(Response::LeaseGrant { ttl, .. }) => {
                self.leases_granted.inc();
                self.lease_ttl.observe(*ttl as f64);
            }
            Ok(Response::LeaseRevoke) => self.leases_revoked.inc(),
            _ => {}
        }
    }
}

/// Returns whether etcd counts an outcome as a success.
fn is_success(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(_) | Err(Error::Compacted))
}

/// Measures how long each command takes to apply, and logs the commands that are slow or rejected.
/// It reads the clock only once per command.
pub(crate) struct ApplyTimer {
    metrics: Arc<NodeMetrics>,
    slow: Duration,
    /// The time at which the current command has started.
    since: Instant,
}

impl ApplyTimer {
    /// Commands that take longer than `slow` count as slow.
    pub(crate) fn new(metrics: Arc<NodeMetrics>, slow: Duration) -> Self {
        Self {
            metrics,
            slow,
            since: Instant::now(),
        }
    }

    /// Logs a slow or rejected command with the messages of etcd's `server/etcdserver/txn/util.go`.
    /// The field `response` is empty, because only the member to which the client is connected
    /// creates a response.
    #[cold]
    fn report(&mut self, command: &Command, outcome: &Outcome, took: Duration) {
        let request = request_text::command(command);
        let error = outcome.as_ref().err().map(tracing::field::display);

        if took > self.slow {
            self.metrics.slow_applies.inc();
            tracing::warn!(
                ?took,
                expected_duration = ?self.slow,
                prefix = "",
                %request,
                response = "",
                error,
                "apply request took too long"
            );
        }

        // As in etcd, a rejected addition or removal of a member is not logged here. Each repair
        // has two of them (`replacement` in the crate `metastore_raft`).
        let changes_members = matches!(
            command.request,
            Some(Request::MemberAdd(_) | Request::MemberRemove(_))
        );
        if !is_success(outcome) && !changes_members {
            tracing::warn!(?took, %request, response = "", error, "failed to apply request");
        }

        // Writing the log line may be slow, which must not make the next command count as slow.
        self.since = Instant::now();
    }
}

impl Observer for ApplyTimer {
    fn entry_started(&mut self) {
        self.since = Instant::now();
    }

    fn applied(&mut self, command: &Command, outcome: &Outcome) {
        let now = Instant::now();
        let took = now - self.since;
        self.since = now;
        if took > self.slow || outcome.is_err() {
            self.report(command, outcome, took);
        }
        self.metrics.applied(command, outcome, took);
    }
}

#[cfg(test)]
mod tests {
    use metastore_metrics::Collect;
    use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
    use metastore_proto::requests::command;
    use metastore_state_machine::AppliedCommand;

    use super::*;

    #[test]
    fn counts_commands_by_kind_and_result() {
        let metrics = Arc::new(NodeMetrics::default());
        let mut stopwatch = ApplyTimer::new(metrics.clone(), Duration::from_secs(3600));
        let put = command(Request::Put(PutRequest::default()));
        stopwatch.entry_started();
        stopwatch.applied(&put, &Err(Error::NoSpace));
        stopwatch.applied(&put, &Err(Error::Compacted));
        stopwatch.applied(&Command::default(), &Err(Error::NoSpace));
        let applies = &metrics.scrape().families[0].series;
        let labels: Vec<_> = applies.iter().map(|(labels, _)| labels.join(" ")).collect();
        assert_eq!(labels, ["Put false v3", "Put true v3", "unknown false v3"]);
        assert_eq!(metrics.metric("etcd_server_apply_duration_seconds"), 3.0);
        assert_eq!(metrics.slow_applies.get(), 0);
    }

    #[test]
    fn records_the_ttl_of_granted_leases() {
        let metrics = NodeMetrics::default();
        let grant = command(Request::LeaseGrant(LeaseGrantRequest::default()));
        let response = Response::LeaseGrant { id: 1, ttl: 60 };
        let granted = Ok(AppliedCommand {
            revision: 1,
            response,
        });
        metrics.applied(&grant, &granted, Duration::ZERO);
        metrics.applied(&grant, &Err(Error::LeaseExists), Duration::ZERO);
        assert_eq!(metrics.leases_granted.get(), 1);
        assert!((metrics.lease_ttl.snapshot().sum - 60.0).abs() < f64::EPSILON);
    }
}
