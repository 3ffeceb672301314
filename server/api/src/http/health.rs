//! The HTTP endpoints `/health`, `/livez` and `/readyz`, which probes and load balancers call. They
//! follow `server/etcdserver/api/etcdhttp/health.go`.
//!
//! `/livez` and `/readyz` run lists of named checks, which a client can skip with the parameter
//! `exclude`. `/readyz` has three checks in addition to etcd's. Its report names these only if they
//! fail.

use std::sync::Arc;
use std::time::Duration;

use http::{Response, StatusCode};
use metastore_grpc::Body;
use metastore_mvcc::Query;
use metastore_node::{Damage, Node, Status};
use metastore_proto::etcdserverpb::AlarmType;
use metastore_transport::http_response::{PLAIN, document, http_error, plain};
use metastore_transport::query;
use tokio::sync::watch;

use crate::error::{self, RpcError};
use crate::metrics::Metrics;

/// The member whose health is checked, and the metrics that count the results.
pub(crate) struct MemberHealth {
    pub(crate) node: Node,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) metrics: Arc<Metrics>,
    /// Maximum duration of the read of a check.
    pub(crate) request_timeout: Duration,
}

/// A check that etcd has, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    /// The alarm CORRUPT is not active.
    DataCorruption,
    /// The member can read its own store.
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }
}

/// The additional check that no sync of the raft log hangs while the other members keep up.
const LOG_SYNC: &str = "log_sync";
/// The additional check that the member's files are not damaged. `/livez` does not have it, because
/// a failed liveness probe restarts the member, and that would cost the cluster a vote, or the last
/// copy of the data.
const DATA_FILES: &str = "data_files";
/// The additional check that there is no blockage: heartbeats pass between the members, but longer
/// messages do not, as with a wrong MTU. It fails on a member that has given up its leadership for
/// that reason. It affects readiness, because an operator does not make a member the leader as long
/// as that member is not ready.
const REPLICATION: &str = "replication";

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] = &[
    Check::DataCorruption,
    Check::SerializableRead,
    Check::LinearizableRead,
    Check::NonLearner,
];

/// The checks that one path asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checks {
    /// `livez` or `readyz`.
    kind: &'static str,
    list: &'static [Check],
    /// Whether the path names a single check. Such an endpoint does not support `exclude`.
    single: bool,
}

/// Returns the checks of `/livez`, `/readyz`, `/livez/<check>` or `/readyz/<check>`.
pub(super) fn checks_at(path: &str) -> Option<Checks> {
    let (kind, list, rest) = if let Some(rest) = path.strip_prefix("/livez") {
        ("livez", LIVEZ, rest)
    } else {
        ("readyz", READYZ, path.strip_prefix("/readyz")?)
    };
    if rest.is_empty() {
        let single = false;
        return Some(Checks { kind, list, single });
    }

    let name = rest.strip_prefix('/')?;
    let index = list.iter().position(|check| check.name() == name)?;
    Some(Checks {
        kind,
        list: &list[index..=index],
        single: true,
    })
}

/// Runs the checks, and responds with `ok` or with a report that names the failures.
pub(super) async fn run(member: &MemberHealth, checks: Checks, query: &str) -> Response<Body> {
    let excluded: Vec<_> = if checks.single {
        Vec::new()
    } else {
        query_values(query, "exclude")
    };
    warn_of_unknown(&excluded, checks.list);

    // The additional checks come first, because the linearizable read of a member that fails one of
    // them might only time out.
    if checks.list == READYZ
        && let Some((name, reason)) = first_own_failure(member, &excluded)
    {
        return failure(checks, &format!("[-]{name} failed: {reason}\n"));
    }

    let mut report = String::new();
    let mut failed = false;
    for check in checks.list {
        let name = check.name();
        if excluded.iter().any(|excluded| excluded == name) {
            continue;
        }
        let result = run_check(member, *check).await;
        match &result {
            Ok(()) => report.push_str(&format!("[+]{name} ok\n")),
            Err(reason) => report.push_str(&format!("[-]{name} failed: {reason}\n")),
        }
        failed |= result.is_err();
        record_result(member, checks.kind, name, result.is_ok());
    }

    if failed {
        return failure(checks, &report);
    }
    if query::values(query, "verbose").next().is_none() {
        report.clear();
    }
    report.push_str("ok\n");
    plain(report)
}

/// Runs the three checks that etcd lacks, and returns the name of the first that fails, with the
/// reason.
fn first_own_failure(member: &MemberHealth, excluded: &[String]) -> Option<(&'static str, String)> {
    let is_checked = |check: &str| !excluded.iter().any(|name| name == check);
    if let Some(damage) = damage(member, excluded) {
        Some((DATA_FILES, damage.to_string()))
    } else if member.node.is_log_stalled() && is_checked(LOG_SYNC) {
        let reason = "a sync of the raft log does not return, while the other members keep up";
        Some((LOG_SYNC, reason.to_owned()))
    } else if member.node.cannot_replicate() && is_checked(REPLICATION) {
        let reason = "large messages do not pass between this member and the others; check the MTU";
        Some((REPLICATION, reason.to_owned()))
    } else {
        None
    }
}

/// Returns the damage of the member's files, unless that check is excluded.
fn damage(member: &MemberHealth, excluded: &[String]) -> Option<Damage> {
    let is_checked = !excluded.iter().any(|name| name == DATA_FILES);
    member.node.damage().filter(|_| is_checked)
}

fn failure(checks: Checks, report: &str) -> Response<Body> {
    tracing::error!(path = checks.kind, reason = report, "Health check error");
    http_error(StatusCode::SERVICE_UNAVAILABLE, report)
}

async fn run_check(member: &MemberHealth, check: Check) -> Result<(), String> {
    match check {
        Check::DataCorruption if member.node.view().has_alarm(AlarmType::Corrupt) => {
            Err("alarm activated: CORRUPT".to_owned())
        }
        Check::NonLearner if member.status.borrow().is_learner => {
            Err("not supported for learner".to_owned())
        }
        Check::DataCorruption | Check::NonLearner => Ok(()),
        Check::SerializableRead | Check::LinearizableRead => {
            let result = read(member, check == Check::SerializableRead).await;
            result.map_err(|rpc_error| rpc_error.text().to_owned())
        }
    }
}

/// Executes a read like a client, and ignores its result.
async fn read(member: &MemberHealth, serializable: bool) -> Result<(), RpcError> {
    if !serializable {
        let barrier = tokio::time::timeout(member.request_timeout, member.node.read_barrier());
        barrier.await.map_err(|_| error::TIMEOUT)??;
    }
    let query = Query {
        limit: 1,
        keys_only: true,
        ..Query::default()
    };
    member.node.store().range(&query)?;
    Ok(())
}

fn record_result(member: &MemberHealth, kind: &str, name: &str, success: bool) {
    let result = if success { "success" } else { "error" };
    let metrics = &member.metrics;
    metrics.check_result.with([kind, name]).set(success.into());
    metrics.checks.with([kind, name, result]).inc();
}

/// Logs the excluded names that belong to no check.
fn warn_of_unknown(excluded: &[String], list: &[Check]) {
    let unknown = |name: &&String| {
        ![LOG_SYNC, DATA_FILES, REPLICATION].contains(&name.as_str())
            && !list.iter().any(|check| check.name() == name.as_str())
    };
    let missing: Vec<_> = excluded.iter().filter(unknown).collect();
    if !missing.is_empty() {
        tracing::warn!(missing_health_checks = ?missing, "some health checks cannot be excluded");
    }
}

fn query_values(query: &str, name: &str) -> Vec<String> {
    query::values(query, name)
        .filter(|value| !value.is_empty())
        .collect()
}

/// Responds to `/health`, which checks the alarms, the leader and a read. This is the older
/// endpoint, which fails if any alarm is active.
pub(super) async fn health(member: &MemberHealth, query: &str) -> Response<Body> {
    let excluded = query_values(query, "exclude");
    let serializable = query::values(query, "serializable")
        .next()
        .is_some_and(|value| value == "true");

    match first_failure(member, &excluded, serializable).await {
        None => {
            member.metrics.health_success.inc();
            document(PLAIN, r#"{"health":"true","reason":""}"#.to_owned())
        }
        Some(reason) => {
            member.metrics.health_failures.inc();
            let output = format!(
                r#"{{"health":"false","reason":{}}}"#,
                serde_json::Value::from(reason)
            );
            tracing::warn!(output, status_code = 503, "/health error");
            http_error(StatusCode::SERVICE_UNAVAILABLE, &output)
        }
    }
}

/// Returns the reason why `/health` fails, or `None` if the member is healthy.
async fn first_failure(
    member: &MemberHealth,
    excluded: &[String],
    serializable: bool,
) -> Option<String> {
    // `AlarmType::None` selects the alarms of all types.
    for alarm in member.node.view().alarms(AlarmType::None) {
        let name = alarm.alarm().as_str_name();
        if excluded.iter().any(|excluded| excluded == name) {
            continue;
        }
        tracing::warn!(
            alarm = format_args!("memberID:{} alarm:{name}", alarm.member_id),
            "serving /health false due to an alarm"
        );
        return Some(match alarm.alarm() {
            AlarmType::None => "ALARM UNKNOWN".to_owned(),
            _ => format!("ALARM {name}"),
        });
    }

    // Liveness probes use `serializable=true`. They must not restart a member that is damaged or
    // has no leader.
    if !serializable && let Some(damage) = damage(member, excluded) {
        return Some(damage.to_string());
    }
    if !serializable && !member.status.borrow().has_leader() {
        tracing::warn!("serving /health false; no leader");
        return Some("RAFT NO LEADER".to_owned());
    }

    let error = read(member, serializable).await.err()?;
    tracing::warn!(error = error.text(), "serving /health false; Range fails");
    Some(format!("RANGE ERROR:{}", error.text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_checks_of_each_endpoint() {
        let checks = |path| checks_at(path).expect("an endpoint").list;
        let names = |path| Vec::from_iter(checks(path).iter().map(|check| check.name()));
        assert_eq!(names("/livez"), ["serializable_read"]);
        assert_eq!(names("/livez/serializable_read"), ["serializable_read"]);
        assert_eq!(names("/readyz/non_learner"), ["non_learner"]);
        let ready = "data_corruption serializable_read linearizable_read non_learner";
        assert_eq!(names("/readyz").join(" "), ready);
    }

    #[test]
    fn rejects_unknown_endpoints() {
        for path in [
            "/livez/non_learner",
            "/readyz/",
            "/readyzz",
            "/live",
            "/readyz/foo/bar",
        ] {
            assert_eq!(checks_at(path), None, "{path}");
        }
    }
}
