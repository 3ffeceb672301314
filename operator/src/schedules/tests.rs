//! Schedules in an API server that rejects backups and Jobs.

use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::testing::{default_cluster, failure, fake_api, ok, read, resource};

const REJECTION: &str = "exceeded quota: team";

/// Returns a client of an API server that has no objects and rejects all writes except those of a status, and the status
/// that was written last.
fn rejecting_api() -> (Client, Arc<Mutex<Value>>) {
    let status = Arc::new(Mutex::new(Value::Null));
    let written = status.clone();
    let client = fake_api(move |method, uri, body| match method {
        Method::PUT => {
            *written.lock() = body["status"].clone();
            ok(&body)
        }
        Method::GET => read(&[], uri.path()),
        _ => failure(StatusCode::FORBIDDEN, REJECTION),
    });
    (client, status)
}

#[tokio::test]
async fn a_rejected_backup_changes_the_condition_and_remains_due() {
    let schedule = json!({
        "metadata": { "creationTimestamp": "2020-01-01T00:00:00Z" },
        "spec": {
            "clusterName": "orders",
            "schedule": "0 * * * *",
            "destination": { "claim": { "name": "backups" } },
        },
    });
    let schedule: MetaStoreBackupSchedule = resource("hourly", schedule);
    let (client, status) = rejecting_api();
    let context = JobContext {
        client,
        member_image: "metastore".into(),
        assigns_ids: false,
    };
    reconcile(Arc::new(schedule), Arc::new(context))
        .await
        .unwrap();
    let status = status.lock().clone();
    let condition = &status["conditions"][0];
    assert_eq!(condition["type"], "BackupHealthy");
    assert_eq!(condition["status"], "False");
    let message = condition["message"].as_str().unwrap();
    let expected = format!("could not be created: {REJECTION}");
    assert!(message.ends_with(&expected), "{message}");
    assert_eq!(status["lastScheduleTime"], Value::Null);
}

#[tokio::test]
async fn a_rejected_job_that_deletes_a_file_is_reported() {
    let backup = json!({
        "metadata": { "uid": "6f1c2a3b-0000" },
        "spec": { "clusterName": "orders", "destination": { "claim": { "name": "backups" } } },
    });
    let backup: MetaStoreBackup = resource("monday", backup);
    let (client, _) = rejecting_api();
    let problem = delete_backup(&client, &default_cluster(), &backup).await;
    let problem = problem.unwrap().unwrap();
    assert_eq!(problem.status, Some(false));
    assert_eq!(
        problem.message,
        format!("the file of monday could not be deleted: {REJECTION}")
    );
}

#[test]
fn a_schedule_is_reconciled_when_its_next_backup_is_due() {
    let intervals = [-5, 0, 7, 3600].map(requeue_interval);
    assert_eq!(
        intervals,
        [RESYNC_INTERVAL, RESYNC_INTERVAL, 7, RESYNC_INTERVAL]
    );
}
