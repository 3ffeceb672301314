//! Durations of requests by type.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use prometheus::{Histogram, HistogramOpts, HistogramVec, Registry};

/// The type of a request (the label `type` of `etcd_server_request_duration_seconds`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum RequestKind {
    Range,
    ReadonlyTxn,
    Put,
    DeleteRange,
    Txn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
    Alarm,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    AuthUserAdd,
    AuthUserDelete,
    AuthUserChangePassword,
    AuthUserGrantRole,
    AuthUserGet,
    AuthUserRevokeRole,
    AuthUserList,
    AuthRoleAdd,
    AuthRoleGrantPermission,
    AuthRoleGet,
    AuthRoleRevokePermission,
    AuthRoleDelete,
    AuthRoleList,
}

const KINDS: [(RequestKind, &str); 26] = [
    (RequestKind::Range, "Range"),
    (RequestKind::ReadonlyTxn, "ReadonlyTxn"),
    (RequestKind::Put, "Put"),
    (RequestKind::DeleteRange, "DeleteRange"),
    (RequestKind::Txn, "Txn"),
    (RequestKind::Compaction, "Compaction"),
    (RequestKind::LeaseGrant, "LeaseGrant"),
    (RequestKind::LeaseRevoke, "LeaseRevoke"),
    (RequestKind::Alarm, "Alarm"),
    (RequestKind::AuthEnable, "AuthEnable"),
    (RequestKind::AuthDisable, "AuthDisable"),
    (RequestKind::AuthStatus, "AuthStatus"),
    (RequestKind::Authenticate, "Authenticate"),
    (RequestKind::AuthUserAdd, "AuthUserAdd"),
    (RequestKind::AuthUserDelete, "AuthUserDelete"),
    (
        RequestKind::AuthUserChangePassword,
        "AuthUserChangePassword",
    ),
    (RequestKind::AuthUserGrantRole, "AuthUserGrantRole"),
    (RequestKind::AuthUserGet, "AuthUserGet"),
    (RequestKind::AuthUserRevokeRole, "AuthUserRevokeRole"),
    (RequestKind::AuthUserList, "AuthUserList"),
    (RequestKind::AuthRoleAdd, "AuthRoleAdd"),
    (
        RequestKind::AuthRoleGrantPermission,
        "AuthRoleGrantPermission",
    ),
    (RequestKind::AuthRoleGet, "AuthRoleGet"),
    (
        RequestKind::AuthRoleRevokePermission,
        "AuthRoleRevokePermission",
    ),
    (RequestKind::AuthRoleDelete, "AuthRoleDelete"),
    (RequestKind::AuthRoleList, "AuthRoleList"),
];

/// The values of the label `success`, indexed by a boolean.
const SUCCESS: [&str; 2] = ["false", "true"];

/// Duration histograms. As in etcd, each one is shown after its first use.
pub struct RequestDurations {
    requests: HistogramVec,
    known_requests: [[OnceLock<Histogram>; 2]; KINDS.len()],
    ranges: HistogramVec,
    known_ranges: [OnceLock<Histogram>; 2],
}

impl RequestDurations {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let requests = HistogramOpts::new(
            "etcd_server_request_duration_seconds",
            "Response latency distribution in seconds for each type.",
        );
        let requests = requests.buckets(prometheus::exponential_buckets(0.001, 2.0, 14)?);
        let ranges = HistogramOpts::new(
            "etcd_server_range_duration_seconds",
            "The latency distributions of txn.Range",
        );
        let ranges = ranges.buckets(prometheus::exponential_buckets(0.0001, 2.0, 20)?);
        let timing = Self {
            requests: HistogramVec::new(requests, &["type", "success"])?,
            known_requests: Default::default(),
            ranges: HistogramVec::new(ranges, &["success"])?,
            known_ranges: Default::default(),
        };
        registry.register(Box::new(timing.requests.clone()))?;
        registry.register(Box::new(timing.ranges.clone()))?;
        Ok(timing)
    }

    /// Records the end of a request that started at `since`, and returns its duration.
    pub fn request(&self, kind: RequestKind, success: bool, since: Instant) -> Duration {
        let labels = || [KINDS[kind as usize].1, SUCCESS[usize::from(success)]];
        let cell = &self.known_requests[kind as usize][usize::from(success)];
        let histogram = cell.get_or_init(|| self.requests.with_label_values(&labels()));
        let took = since.elapsed();
        histogram.observe(took.as_secs_f64());
        took
    }

    /// Records the end of a range read that started at `since`.
    pub fn range(&self, success: bool, since: Instant) {
        let label = SUCCESS[usize::from(success)];
        let cell = &self.known_ranges[usize::from(success)];
        let histogram = cell.get_or_init(|| self.ranges.with_label_values(&[label]));
        histogram.observe(since.elapsed().as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_in_the_order_of_their_numbers() {
        for (number, (kind, _)) in KINDS.iter().enumerate() {
            assert_eq!(*kind as usize, number);
        }
    }
}
