//! Schedules in an API server that rejects backups and Jobs.

use axum::http::{Method, StatusCode};
use kube::runtime::reflector::store;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::retention::delete_backup;
use super::*;
use crate::testing::{
    at, default_cluster, failure, fake_api, not_found, ok, orders, read, resource,
};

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

fn context(client: Client, restores: RestoreCaches) -> Arc<Context> {
    let jobs = JobContext {
        client,
        member_image: "metastore".into(),
        assigns_ids: false,
    };
    Arc::new(Context {
        jobs: Arc::new(jobs),
        restores: Arc::new(restores),
    })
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
    reconcile(Arc::new(schedule), context(client, RestoreCaches::new(0)))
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

fn bucket(path: &str) -> Value {
    json!({ "s3": { "bucket": "backups", "path": path, "credentialsSecretName": "s3" } })
}

/// Reconciles a schedule whose backup `daily-1` has expired, next to these other objects. Returns
/// the bodies of its writes.
async fn writes_of_retention(others: &[Value], restores: RestoreCaches) -> Vec<Value> {
    let backup = |minute: i64| {
        let fields = json!({
            "metadata": { "uid": format!("uid{minute}"), "creationTimestamp": at(60 * minute) },
            "spec": { "clusterName": "orders", "destination": bucket("") },
            "status": { "completedAt": at(60 * minute) },
        });
        json!(resource::<MetaStoreBackup>(
            &format!("daily-{minute}"),
            fields
        ))
    };
    let objects = [json!(orders(json!({}))), backup(1), backup(2)];
    let objects = [&objects, others].concat();
    let written = Arc::new(Mutex::new(Vec::new()));
    let log = written.clone();
    let client = fake_api(move |method, uri, body| {
        if method == Method::GET {
            return read(&objects, uri.path());
        }
        log.lock().push(body.clone());
        match method {
            Method::DELETE => not_found(),
            _ => ok(&body),
        }
    });

    let spec = json!({
        "clusterName": "orders",
        "schedule": "@daily",
        "suspended": true,
        "retention": { "count": 1 },
        "destination": bucket(""),
    });
    let schedule = resource("daily", json!({ "spec": spec }));
    let context = context(client, restores);
    reconcile(Arc::new(schedule), context).await.unwrap();
    written.lock().clone()
}

fn restoring_cluster(namespace: &str, source: &Value) -> MetaStoreCluster {
    orders(json!({
        "metadata": { "name": "clone", "namespace": namespace },
        "spec": { "bootstrap": { "restore": source } },
    }))
}

/// Checks that only the status was written, and that it names the restore in this namespace.
fn assert_kept_for(namespace: &str, writes: &[Value]) {
    assert_eq!(writes.len(), 1, "{writes:?}");
    let expected = format!(
        "daily-2 succeeded; daily-1 has expired, and is kept for the restore of the \
         MetaStoreCluster {namespace}/clone"
    );
    assert_eq!(writes[0]["status"]["conditions"][0]["message"], expected);
}

#[tokio::test]
async fn an_expired_backup_is_deleted_unless_a_restore_waits_for_it() {
    let writes = writes_of_retention(&[], RestoreCaches::new(0)).await;
    let is_removal = |write: &Value| write["metadata"]["name"] == "removal-uid1";
    assert!(writes.iter().any(is_removal), "{writes:?}");

    let cluster = restoring_cluster("shop", &json!({ "backupName": "daily-1" }));
    let writes = writes_of_retention(&[json!(cluster)], RestoreCaches::new(0)).await;
    assert_kept_for("shop", &writes);
}

#[tokio::test(start_paused = true)]
async fn restores_in_other_namespaces_are_awaited_and_count() {
    let writes = writes_of_retention(&[], RestoreCaches::new(1)).await;
    assert!(writes.iter().all(|write| write["kind"] != "Job"));

    let cluster = restoring_cluster("staging", &bucket("daily-1-uid1.db.gz"));
    let (clusters, mut cluster_writer) = store();
    let (tasks, mut task_writer) = store();
    cluster_writer.apply_watcher_event(&watcher::Event::InitApply(cluster));
    cluster_writer.apply_watcher_event(&watcher::Event::InitDone);
    task_writer.apply_watcher_event(&watcher::Event::InitDone);
    let restores = RestoreCaches::new(1);
    restores.add(RestoreCache { clusters, tasks });
    assert_kept_for("staging", &writes_of_retention(&[], restores).await);
}

#[tokio::test]
async fn a_restore_cancels_a_deletion_unless_the_file_is_gone() {
    let cluster = restoring_cluster("shop", &json!({ "backupName": "daily-1" }));
    let complete = json!([{ "type": "Complete", "status": "True" }]);
    for (conditions, deleted) in [(json!([]), "of-job"), (complete, "uid1")] {
        let job = json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": { "name": "removal-uid1", "namespace": "shop", "uid": "of-job" },
            "status": { "conditions": conditions },
        });
        let writes = writes_of_retention(&[json!(cluster), job], RestoreCaches::new(0)).await;
        assert_eq!(writes[0]["preconditions"]["uid"], deleted, "{writes:?}");
    }
}
