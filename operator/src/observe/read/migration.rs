//! Reads how far the migration into a new cluster has come, for the observation of that cluster.
//! The pod of the migration's Job runs `metastore migrate`, and the last line of its log is its
//! report.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_plan::backup::RESTORE_CONTAINER;
use metastore_plan::{MigrationPod, MigrationReport};
use serde_json::Value;

use super::jobs::pods_of;
use super::reader::Reader;
use crate::observe::interpret::cluster::is_switch_over_requested;

/// Returns the state of the Job's running pod; the default if none runs.
pub(crate) async fn migration_pod(
    reader: &Reader,
    namespace: &str,
    job: &str,
) -> kube::Result<MigrationPod> {
    let pods = pods_of(reader, namespace, job).await?;
    let Some(pod) = pods.iter().find(|pod| is_running(pod)) else {
        return Ok(MigrationPod::default());
    };

    let name = pod.name_any();
    let line = reader.last_log_line(namespace, &name, RESTORE_CONTAINER);
    // An unreadable log counts as no report. An error would end the pass, and so prevent the
    // switch-over: the end of the migration, which the user requests with an annotation.
    let line = line.await.unwrap_or_default();
    Ok(MigrationPod {
        has_switch_over_annotation: is_switch_over_requested(pod),
        report: parse_report(&line),
        pod: Some(name),
    })
}

fn is_running(pod: &Pod) -> bool {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    phase == Some("Running") && pod.metadata.deletion_timestamp.is_none()
}

/// Parses a line of `metastore migrate --json`.
fn parse_report(line: &str) -> MigrationReport {
    let report: Value = serde_json::from_str(line).unwrap_or_default();
    match (report["stage"].as_str(), report["revision"].as_i64()) {
        (Some("Following"), Some(revision)) => MigrationReport::Replicating(revision),
        (Some("StillWritten"), Some(revision)) => MigrationReport::SourceStillWritten(revision),
        (Some("Unanswered"), _) => MigrationReport::SourceUnreachable,
        _ => MigrationReport::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_migration_reports() {
        for (line, expected) in [
            (
                r#"{"revision":7,"stage":"Following"}"#,
                MigrationReport::Replicating(7),
            ),
            (
                r#"{"revision":9,"stage":"StillWritten"}"#,
                MigrationReport::SourceStillWritten(9),
            ),
            (
                r#"{"stage":"Unanswered","why":"gone"}"#,
                MigrationReport::SourceUnreachable,
            ),
            (
                r#"{"bytes":512,"stage":"Fetching"}"#,
                MigrationReport::Other,
            ),
            ("metastore-archive: done", MigrationReport::Other),
        ] {
            assert_eq!(parse_report(line), expected, "{line}");
        }
    }
}
