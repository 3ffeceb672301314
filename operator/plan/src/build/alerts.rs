//! The Prometheus alerts for the members of one cluster. `monitoring.rs` puts them into a
//! PrometheusRule if the spec enables monitoring. Where etcd has the same alert, the name and the
//! threshold are etcd's, so that users' knowledge of it applies.
//!
//! The labels `pod` and `instance` identify a member. A member without a pod has no series at all,
//! so the number of members is taken from the metrics of the other members.

use serde_json::{Value, json};

use self::Severity::{Critical, Warning};

struct Alert {
    name: &'static str,
    severity: Severity,
    /// Minutes for which the condition must hold.
    minutes: u32,
    /// The condition in PromQL. `$job` is replaced with the selector of the members' series.
    condition: &'static str,
    summary: &'static str,
}

#[derive(Clone, Copy)]
enum Severity {
    /// Needs attention on the next working day.
    Warning,
    /// Needs attention now.
    Critical,
}

const ALERTS: &[Alert] = &[
    Alert {
        name: "etcdMembersDown",
        severity: Warning,
        minutes: 20,
        condition: "max by (job, namespace) (sum by (job, namespace, pod) (etcd_network_known_peers{$job})) \
            - count by (job, namespace) (up{$job} == 1) > 0",
        summary: "{{ $value | humanize }} members are down",
    },
    Alert {
        name: "etcdInsufficientMembers",
        severity: Critical,
        minutes: 3,
        // If no member is up, the number of voters is unknown.
        condition: "count by (job, namespace) (up{$job} == 1) <= max by (job, namespace) (metastore_raft_voters{$job}) / 2 \
            or sum by (job, namespace) (up{$job}) == 0",
        summary: "only {{ $value | humanize }} members are up, which is no quorum: nothing can be written",
    },
    Alert {
        name: "etcdNoLeader",
        severity: Critical,
        minutes: 1,
        condition: "etcd_server_has_leader{$job} == 0",
        summary: "{{ $labels.pod }} knows no leader",
    },
    Alert {
        name: "etcdHighNumberOfLeaderChanges",
        severity: Warning,
        minutes: 5,
        condition: "max by (job, namespace) (increase(etcd_server_leader_changes_seen_total{$job}[15m])) >= 4",
        summary: "the leader has changed {{ $value | humanize }} times within 15 minutes",
    },
    Alert {
        name: "etcdHighNumberOfFailedGRPCRequests",
        severity: Warning,
        minutes: 10,
        condition: FAILED_REQUESTS_ABOVE_1,
        summary: "{{ $value | humanize }} % of {{ $labels.grpc_method }} fail on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdHighNumberOfFailedGRPCRequests",
        severity: Critical,
        minutes: 5,
        condition: FAILED_REQUESTS_ABOVE_5,
        summary: "{{ $value | humanize }} % of {{ $labels.grpc_method }} fail on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdGRPCRequestsSlow",
        severity: Critical,
        minutes: 10,
        condition: "histogram_quantile(0.99, sum by (job, namespace, pod, grpc_service, grpc_method, le) (rate(\
            grpc_server_handling_seconds_bucket{$job, grpc_type=\"unary\", grpc_method!=\"Defragment\"}[5m]))) > 0.15",
        summary: "one of 100 {{ $labels.grpc_method }} takes {{ $value | humanize }} s or more on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdMemberCommunicationSlow",
        severity: Warning,
        minutes: 10,
        condition: "histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{$job}[5m])) > 0.15",
        summary: "{{ $labels.To }} answers {{ $labels.pod }} after {{ $value | humanize }} s",
    },
    Alert {
        name: "etcdHighNumberOfFailedProposals",
        severity: Warning,
        minutes: 15,
        condition: "rate(etcd_server_proposals_failed_total{$job}[15m]) > 5",
        summary: "{{ $value | humanize }} commands a second have no outcome on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdHighFsyncDurations",
        severity: Warning,
        minutes: 10,
        condition: "histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{$job}[5m])) > 0.5",
        summary: "one of 100 syncs of the log takes {{ $value | humanize }} s or more on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdHighFsyncDurations",
        severity: Critical,
        minutes: 10,
        condition: "histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{$job}[5m])) > 1",
        summary: "one of 100 syncs of the log takes {{ $value | humanize }} s or more on {{ $labels.pod }}",
    },
    Alert {
        name: "etcdHighCommitDurations",
        severity: Warning,
        minutes: 10,
        condition: "histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{$job}[5m])) > 0.25",
        summary: "the storage engine of {{ $labels.pod }} takes {{ $value | humanize }} s or more for one of 100 batches",
    },
    Alert {
        name: "etcdDatabaseQuotaLowSpace",
        severity: Critical,
        minutes: 10,
        condition: "100 * last_over_time(etcd_mvcc_db_total_size_in_bytes{$job}[5m]) \
            / (last_over_time(etcd_server_quota_backend_bytes{$job}[5m]) > 0) > 95",
        summary: "the data of {{ $labels.pod }} take {{ $value | humanize }} % of the quota; at 100 % writes are refused",
    },
    Alert {
        name: "etcdExcessiveDatabaseGrowth",
        severity: Warning,
        minutes: 10,
        condition: "predict_linear(etcd_mvcc_db_total_size_in_bytes{$job}[4h], 4 * 3600) \
            > (etcd_server_quota_backend_bytes{$job} > 0)",
        summary: "the data of {{ $labels.pod }} reach the quota within four hours if they go on growing so",
    },
    Alert {
        name: "etcdDatabaseHighFragmentationRatio",
        severity: Warning,
        minutes: 10,
        // The first operand of `or` is the size without old revisions. Members of earlier versions
        // have no metric for old revisions, but have subtracted them from the size in use already,
        // so for them the second operand applies.
        condition: "((last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{$job}[5m]) \
            - last_over_time(metastore_store_history_bytes{$job}[5m]) \
            or last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{$job}[5m])) > 104857600) \
            / last_over_time(etcd_mvcc_db_total_size_in_bytes{$job}[5m]) < 0.5",
        summary: "more than half of the data of {{ $labels.pod }} could be compacted away",
    },
    Alert {
        name: "metastoreGroupGrowing",
        severity: Warning,
        // Old revisions grow between two compactions of a kube-apiserver, but not for this long.
        minutes: 5,
        // The growth of a group in an hour must exceed both the free part of the quota and 1 % of
        // the quota. Without the second comparison every group would be named when no space is
        // left.
        condition: "max by (job, namespace, group) (\
            3600 * (deriv(metastore_group_bytes{$job}[15m]) + deriv(metastore_group_history_bytes{$job}[15m])) \
            > on (job, namespace, pod) group_left () \
            ((etcd_server_quota_backend_bytes{$job} > 0) - etcd_mvcc_db_total_size_in_bytes{$job}) \
            > on (job, namespace, pod) group_left () (etcd_server_quota_backend_bytes{$job} / 100))",
        summary: "the group {{ $labels.group }} grows by {{ $value | humanize1024 }}B an hour, and fills the quota within an hour",
    },
    Alert {
        name: "metastoreGroupAboveShare",
        severity: Warning,
        minutes: 10,
        condition: "max by (job, namespace, group) (\
            100 * (metastore_group_bytes{$job, group!=\"other\"} + metastore_group_history_bytes{$job}) \
            / on (job, namespace, pod) group_left () (metastore_group_quota_bytes{$job} > 0)) > 100",
        summary: "the group {{ $labels.group }} takes {{ $value | humanize }} % of its share of the quota",
    },
    Alert {
        name: "metastoreQuotaRejectsWrites",
        severity: Warning,
        minutes: 1,
        condition: "sum by (job, namespace, quota) (increase(metastore_quota_rejections_total{$job, quota!=\"store\"}[5m])) > 0",
        summary: "a {{ $labels.quota }} is at its limit: {{ $value | humanize }} writes were rejected within 5 minutes",
    },
    Alert {
        name: "metastoreQuotaRejectsWrites",
        severity: Critical,
        minutes: 1,
        condition: "sum by (job, namespace, quota) (increase(metastore_quota_rejections_total{$job, quota=\"store\"}[5m])) > 0",
        summary: "the store is full: {{ $value | humanize }} writes were rejected within 5 minutes",
    },
    Alert {
        name: "metastoreStorageErrors",
        severity: Critical,
        minutes: 1,
        condition: "increase(metastore_store_write_errors_total{$job}[5m]) > 0",
        summary: "the storage engine of {{ $labels.pod }} cannot write",
    },
    Alert {
        name: "metastoreDataFilesDamaged",
        severity: Warning,
        minutes: 1,
        condition: "increase(metastore_storage_damage_found_total{$job}[1h]) > 0",
        summary: "{{ $labels.pod }} has found a corrupt file within the last hour",
    },
    Alert {
        name: "metastoreDataFilesDamaged",
        severity: Critical,
        minutes: 1,
        condition: "metastore_storage_damage{$job} > 1",
        summary: "data files of {{ $labels.pod }} are damaged or gone; read its log before you restart it",
    },
    Alert {
        name: "metastoreStorageStalls",
        severity: Warning,
        minutes: 10,
        condition: "rate(metastore_engine_write_stall_seconds_total{$job}[5m]) > 0.1",
        summary: "the storage engine of {{ $labels.pod }} does not keep up with what is written",
    },
    Alert {
        name: "metastoreSyncHangs",
        severity: Critical,
        minutes: 1,
        // The histogram of the syncs cannot show this, because it has only the syncs that have
        // returned.
        condition: "metastore_wal_running_sync_seconds{$job} > 5",
        summary: "a sync of the log on {{ $labels.pod }} has not returned for {{ $value | humanize }} s",
    },
    Alert {
        name: "metastoreReplicationBlocked",
        severity: Critical,
        minutes: 1,
        // The members at both ends of a connection may report the problem.
        condition: "max by (job, namespace, From, To) (metastore_raft_replication_blocked{$job}) == 1",
        summary: "heartbeats pass from member {{ $labels.From }} to {{ $labels.To }}, but entries do not; check the MTU",
    },
    Alert {
        name: "metastoreLogTooLong",
        severity: Warning,
        minutes: 10,
        condition: "metastore_raft_log_bytes{$job} > 2e9",
        summary: "{{ $labels.pod }} keeps {{ $value | humanize1024 }}B of log",
    },
];

macro_rules! failed_requests_above {
    ($percent:literal) => {
        concat!(
            "100 * sum by (job, namespace, pod, grpc_service, grpc_method) (rate(grpc_server_handled_total{$job, grpc_code=~\"",
            "Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded\"}[5m])) ",
            "/ sum by (job, namespace, pod, grpc_service, grpc_method) (rate(grpc_server_handled_total{$job}[5m])) > ",
            $percent
        )
    };
}
const FAILED_REQUESTS_ABOVE_1: &str = failed_requests_above!("1");
const FAILED_REQUESTS_ABOVE_5: &str = failed_requests_above!("5");

/// Returns the groups of a PrometheusRule for the members with this job label. Each alert links to
/// its heading on the page `runbooks`, if that is not empty.
pub(super) fn groups(job: &str, runbooks: &str) -> Value {
    let rule = |alert| rule(alert, job, runbooks);
    let rules: Vec<_> = ALERTS.iter().map(rule).collect();
    json!([{ "name": job, "rules": rules }])
}

fn rule(alert: &Alert, job: &str, runbooks: &str) -> Value {
    let severity = match alert.severity {
        Warning => "warning",
        Critical => "critical",
    };

    let mut rule = json!({
        "alert": alert.name,
        "expr": alert.condition.replace("$job", &format!("job=\"{job}\"")),
        "for": format!("{}m", alert.minutes),
        "labels": { "severity": severity },
        "annotations": { "summary": format!("{job}: {}", alert.summary) },
    });

    if !runbooks.is_empty() {
        let heading = alert.name.to_lowercase();
        rule["annotations"]["runbook_url"] = json!(format!("{runbooks}#{heading}"));
    }
    rule
}
