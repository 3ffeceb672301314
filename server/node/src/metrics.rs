//! Metrics of a member: applied commands, leases and defragmentation.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_histogram::{Histogram, HistogramSnapshot};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_state_machine::{Error, Observer, Outcome, Response};

use crate::request_text;

/// The kinds of commands with etcd's names (`dispatch` in `server/etcdserver/apply/uber_applier.go`).
const OPERATIONS: [&str; 25] = [
    "Put",
    "DeleteRange",
    "Txn",
    "Compaction",
    "LeaseGrant",
    "LeaseRevoke",
    "LeaseCheckpoint",
    "Alarm",
    "ClusterMemberAttrSet",
    "ClusterVersionSet",
    "AuthEnable",
    "AuthDisable",
    "Authenticate",
    "AuthUserAdd",
    "AuthUserChangePassword",
    "AuthUserDelete",
    "AuthUserGrantRole",
    "AuthUserRevokeRole",
    "AuthRoleAdd",
    "AuthRoleDelete",
    "AuthRoleGrantPermission",
    "AuthRoleRevokePermission",
    "DowngradeInfoSet",
    // etcd does not measure the following.
    "ConfChange",
    "unknown",
];

fn operation(command: &Command) -> usize {
    match &command.request {
        Some(Request::Put(_)) => 0,
        Some(Request::DeleteRange(_)) => 1,
        Some(Request::Txn(_)) => 2,
        Some(Request::Compaction(_)) => 3,
        Some(Request::LeaseGrant(_)) => 4,
        Some(Request::LeaseRevoke(_)) => 5,
        Some(Request::LeaseCheckpoint(_)) => 6,
        Some(Request::Alarm(_)) => 7,
        Some(Request::MemberAttributes(_)) => 8,
        Some(Request::ClusterVersion(_)) => 9,
        Some(Request::AuthEnable(_)) => 10,
        Some(Request::AuthDisable(_)) => 11,
        Some(Request::Authentication(_)) => 12,
        Some(Request::UserAdd(_)) => 13,
        Some(Request::UserPassword(_)) => 14,
        Some(Request::UserDelete(_)) => 15,
        Some(Request::UserGrantRole(_)) => 16,
        Some(Request::UserRevokeRole(_)) => 17,
        Some(Request::RoleAdd(_)) => 18,
        Some(Request::RoleDelete(_)) => 19,
        Some(Request::RoleGrantPermission(_)) => 20,
        Some(Request::RoleRevokePermission(_)) => 21,
        Some(Request::Downgrade(_)) => 22,
        Some(
            Request::MemberAdd(_)
            | Request::MemberRemove(_)
            | Request::MemberUpdate(_)
            | Request::MemberPromote(_)
            | Request::OnlyMember(_),
        ) => 23,
        None => 24,
    }
}

/// Durations of applied commands of one kind, either successful or not.
#[derive(Debug, Clone, PartialEq)]
pub struct ApplyDurations {
    /// The kind, with etcd's name.
    pub operation: &'static str,
    /// Whether the commands succeeded. As in etcd, a command with a compacted revision counts as successful.
    pub success: bool,
    /// Durations in seconds.
    pub time: HistogramSnapshot,
}

/// The metrics since the start.
#[derive(Debug)]
pub struct NodeMetrics {
    applying: [[OnceLock<Histogram>; 2]; OPERATIONS.len()],
    slow_applies: AtomicU64,
    leases_granted: AtomicU64,
    leases_revoked: AtomicU64,
    pub(crate) leases_renewed: AtomicU64,
    pub(crate) leases_expired: AtomicU64,
    pub(crate) learners_promoted: AtomicU64,
    lease_ttl: Histogram,
    defragmenting: AtomicBool,
    defragmentation: Histogram,
}

impl Default for NodeMetrics {
    fn default() -> Self {
        Self {
            applying: Default::default(),
            slow_applies: AtomicU64::new(0),
            leases_granted: AtomicU64::new(0),
            leases_revoked: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
            leases_expired: AtomicU64::new(0),
            learners_promoted: AtomicU64::new(0),
            lease_ttl: Histogram::exponential(1.0, 2.0, 24),
            defragmenting: AtomicBool::new(false),
            defragmentation: Histogram::exponential(0.1, 2.0, 13),
        }
    }
}

impl NodeMetrics {
    /// Returns the durations for each combination of kind and success that has occurred.
    pub fn apply_durations(&self) -> Vec<ApplyDurations> {
        let mut durations = Vec::new();
        for (operation, histograms) in OPERATIONS.into_iter().zip(&self.applying) {
            for (success, histogram) in [false, true].into_iter().zip(histograms) {
                durations.extend(histogram.get().map(|histogram| ApplyDurations {
                    operation,
                    success,
                    time: histogram.snapshot(),
                }));
            }
        }
        durations
    }

    /// Returns the number of slow commands and slow reads.
    pub fn slow_applies(&self) -> u64 {
        self.slow_applies.load(Relaxed)
    }

    pub fn count_slow_read(&self) {
        self.slow_applies.fetch_add(1, Relaxed);
    }

    pub fn leases_granted(&self) -> u64 {
        self.leases_granted.load(Relaxed)
    }

    /// Returns the number of revoked leases, including expired ones.
    pub fn leases_revoked(&self) -> u64 {
        self.leases_revoked.load(Relaxed)
    }

    /// Returns the number of renewals on this member while it was the leader.
    pub fn leases_renewed(&self) -> u64 {
        self.leases_renewed.load(Relaxed)
    }

    /// Returns the number of expired leases that this member revoked as the leader.
    pub fn leases_expired(&self) -> u64 {
        self.leases_expired.load(Relaxed)
    }

    /// Returns the number of learners that were promoted through this member.
    pub fn learners_promoted(&self) -> u64 {
        self.learners_promoted.load(Relaxed)
    }

    /// Returns the TTLs of granted leases in seconds.
    pub fn lease_ttl(&self) -> HistogramSnapshot {
        self.lease_ttl.snapshot()
    }

    /// Returns whether a defragmentation is in progress.
    pub fn is_defragmenting(&self) -> bool {
        self.defragmenting.load(Relaxed)
    }

    /// Returns the durations of defragmentations in seconds.
    pub fn defragmentation(&self) -> HistogramSnapshot {
        self.defragmentation.snapshot()
    }

    /// Records the start of a defragmentation, and its end when the result is dropped.
    pub(crate) fn start_defragment(&self) -> DefragmentGuard<'_> {
        self.defragmenting.store(true, Relaxed);
        DefragmentGuard {
            metrics: self,
            since: Instant::now(),
        }
    }

    fn applied(&self, command: &Command, outcome: &Outcome, took: Duration) {
        let success = is_success(outcome);
        let histogram = &self.applying[operation(command)][usize::from(success)];
        let histogram = histogram.get_or_init(|| Histogram::exponential(0.0001, 2.0, 20));
        histogram.observe_duration(took);
        match outcome.as_ref().map(|applied| &applied.response) {
            Ok(Response::LeaseGrant { ttl, .. }) => {
                self.leases_granted.fetch_add(1, Relaxed);
                self.lease_ttl.observe(*ttl as f64);
            }
            Ok(Response::LeaseRevoke) => {
                self.leases_revoked.fetch_add(1, Relaxed);
            }
            _ => {}
        }
    }
}

/// Returns whether etcd counts an outcome as a success.
fn is_success(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(_) | Err(Error::Compacted))
}

/// A defragmentation in progress.
pub(crate) struct DefragmentGuard<'a> {
    metrics: &'a NodeMetrics,
    since: Instant,
}

impl Drop for DefragmentGuard<'_> {
    fn drop(&mut self) {
        self.metrics.defragmenting.store(false, Relaxed);
        let took = self.since.elapsed();
        self.metrics.defragmentation.observe_duration(took);
    }
}

/// Measures the duration of applied commands, and logs those that are slow or rejected. Reads the clock once per command.
pub(crate) struct ApplyTimer {
    metrics: Arc<NodeMetrics>,
    slow: Duration,
    since: Instant,
}

impl ApplyTimer {
    /// Creates the timer. Commands that take longer than `slow` count as slow.
    pub(crate) fn new(metrics: Arc<NodeMetrics>, slow: Duration) -> Self {
        Self {
            metrics,
            slow,
            since: Instant::now(),
        }
    }

    /// Logs a command with the messages of etcd's `server/etcdserver/txn/util.go`. Its response is unknown, because only the
    /// member of the client creates one.
    #[cold]
    fn report(&mut self, command: &Command, outcome: &Outcome, took: Duration) {
        let request = request_text::command(command);
        let error = outcome.as_ref().err().map(tracing::field::display);
        if took > self.slow {
            self.metrics.slow_applies.fetch_add(1, Relaxed);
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
        if !is_success(outcome) {
            tracing::warn!(?took, %request, response = "", error, "failed to apply request");
        }
        // A slow output of the log must not make the next command count as slow.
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
    use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
    use metastore_state_machine::AppliedCommand;

    use super::*;

    fn command(request: Request) -> Command {
        Command {
            caller: None,
            request: Some(request),
        }
    }

    #[test]
    fn counts_commands_by_kind_and_result() {
        let metrics = Arc::new(NodeMetrics::default());
        let mut stopwatch = ApplyTimer::new(metrics.clone(), Duration::from_secs(3600));
        let put = command(Request::Put(PutRequest::default()));
        stopwatch.entry_started();
        stopwatch.applied(&put, &Err(Error::NoSpace));
        stopwatch.applied(&put, &Err(Error::Compacted));
        stopwatch.applied(&Command::default(), &Err(Error::NoSpace));
        let counts: Vec<_> = metrics
            .apply_durations()
            .into_iter()
            .map(|applying| (applying.operation, applying.success, applying.time.count))
            .collect();
        let expected = [("Put", false, 1), ("Put", true, 1), ("unknown", false, 1)];
        assert_eq!(counts, expected);
        assert_eq!(metrics.slow_applies(), 0);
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
        assert_eq!(metrics.leases_granted(), 1);
        assert!((metrics.lease_ttl().sum - 60.0).abs() < f64::EPSILON);
    }
}
