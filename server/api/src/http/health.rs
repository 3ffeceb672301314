//! `/health`, `/livez` and `/readyz` (`server/etcdserver/api/etcdhttp/health.go`).

use http::{Response, StatusCode};
use metastore_grpc::Body;
use metastore_mvcc::Query;
use metastore_proto::etcdserverpb::AlarmType;

use super::Pages;
use super::query;
use crate::error::{self, RpcError};
use crate::http_response::{PLAIN, document, error_page, plain};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    /// The alarm CORRUPT is not active.
    DataCorruption,
    /// The member can read its own store.
    SerializableRead,
    /// The member can execute a linearizable read.
    LinearizableRead,
    /// The member is not a learner.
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

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] = &[
    Check::DataCorruption,
    Check::SerializableRead,
    Check::LinearizableRead,
    Check::NonLearner,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checks {
    kind: &'static str,
    list: &'static [Check],
    /// The page of a single check does not support `exclude`.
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

/// Runs the checks and returns `ok`, or the failures.
pub(super) async fn run(pages: &Pages, checks: Checks, query: &str) -> Response<Body> {
    let excluded: Vec<_> = if checks.single {
        Vec::new()
    } else {
        query_values(query, "exclude")
    };
    warn_of_unknown(&excluded, checks.list);
    let mut report = String::new();
    let mut failed = false;
    for check in checks.list {
        let name = check.name();
        if excluded.iter().any(|excluded| excluded == name) {
            continue;
        }
        let result = run_check(pages, *check).await;
        match &result {
            Ok(()) => report.push_str(&format!("[+]{name} ok\n")),
            Err(reason) => report.push_str(&format!("[-]{name} failed: {reason}\n")),
        }
        failed |= result.is_err();
        record_result(pages, checks.kind, name, result.is_ok());
    }
    if failed {
        tracing::error!(path = checks.kind, reason = report, "Health check error");
        return error_page(StatusCode::SERVICE_UNAVAILABLE, &report);
    }
    if query::values(query, "verbose").next().is_none() {
        report.clear();
    }
    report.push_str("ok\n");
    plain(report)
}

async fn run_check(pages: &Pages, check: Check) -> Result<(), String> {
    match check {
        Check::DataCorruption if pages.node.view().has_alarm(AlarmType::Corrupt) => {
            Err("alarm activated: CORRUPT".to_owned())
        }
        Check::NonLearner if pages.status.borrow().is_learner => {
            Err("not supported for learner".to_owned())
        }
        Check::DataCorruption | Check::NonLearner => Ok(()),
        Check::SerializableRead => read(pages, true)
            .await
            .map_err(|rpc_error| rpc_error.text().to_owned()),
        Check::LinearizableRead => read(pages, false)
            .await
            .map_err(|rpc_error| rpc_error.text().to_owned()),
    }
}

/// Executes a read like a client, and ignores its result.
async fn read(pages: &Pages, serializable: bool) -> Result<(), RpcError> {
    if !serializable {
        let barrier = tokio::time::timeout(pages.request_timeout, pages.node.read_barrier());
        barrier.await.map_err(|_| error::TIMEOUT)??;
    }
    let query = Query {
        limit: 1,
        keys_only: true,
        ..Query::default()
    };
    pages.node.store().range(&query)?;
    Ok(())
}

fn record_result(pages: &Pages, kind: &str, name: &str, success: bool) {
    let result = if success { "success" } else { "error" };
    let metrics = &pages.metrics;
    metrics
        .check_result
        .with_label_values(&[kind, name])
        .set(i64::from(success));
    metrics
        .checks
        .with_label_values(&[kind, name, result])
        .inc();
}

fn warn_of_unknown(excluded: &[String], list: &[Check]) {
    let unknown = |name: &&String| !list.iter().any(|check| check.name() == name.as_str());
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

/// `/health`: checks alarms, leader and a read. This is the older page, which fails if any alarm is active.
pub(super) async fn health(pages: &Pages, query: &str) -> Response<Body> {
    let excluded = query_values(query, "exclude");
    let serializable = query::values(query, "serializable")
        .next()
        .is_some_and(|value| value == "true");
    match first_failure(pages, &excluded, serializable).await {
        None => {
            pages.metrics.health_success.inc();
            document(PLAIN, r#"{"health":"true","reason":""}"#.to_owned())
        }
        Some(reason) => {
            pages.metrics.health_failures.inc();
            let output = format!(
                r#"{{"health":"false","reason":{}}}"#,
                serde_json::Value::from(reason)
            );
            tracing::warn!(output, status_code = 503, "/health error");
            error_page(StatusCode::SERVICE_UNAVAILABLE, &output)
        }
    }
}

async fn first_failure(pages: &Pages, excluded: &[String], serializable: bool) -> Option<String> {
    for alarm in pages.node.view().alarms(AlarmType::None) {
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
    if !serializable && !pages.status.borrow().has_leader() {
        tracing::warn!("serving /health false; no leader");
        return Some("RAFT NO LEADER".to_owned());
    }
    let error = read(pages, serializable).await.err()?;
    tracing::warn!(error = error.text(), "serving /health false; Range fails");
    Some(format!("RANGE ERROR:{}", error.text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_checks_of_each_page() {
        let names = |path| {
            let checks = checks_at(path)?;
            Some(
                checks
                    .list
                    .iter()
                    .map(|check| check.name())
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(names("/livez"), Some(vec!["serializable_read"]));
        let ready = vec![
            "data_corruption",
            "serializable_read",
            "linearizable_read",
            "non_learner",
        ];
        assert_eq!(names("/readyz"), Some(ready));
        assert_eq!(names("/readyz/non_learner"), Some(vec!["non_learner"]));
        assert_eq!(
            names("/livez/serializable_read"),
            Some(vec!["serializable_read"])
        );
    }

    #[test]
    fn rejects_unknown_pages() {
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
