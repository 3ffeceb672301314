//! Retention keeps the backups that restores and copies need.

use expect_test::expect;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{MetaStoreBackup, MetaStoreCluster, MetaStoreTask};
use metastore_plan::Reason;
use metastore_plan::backup::backup_condition;
use metastore_plan::backup::in_use::{BackupReference, kept_backup, with_kept_backups};
use serde_json::{Value, json};

const NONE: [&str; 0] = [];

fn time(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap().to_string()
}

fn bucket(path: &str) -> Value {
    json!({ "s3": { "bucket": "backups", "path": path, "credentialsSecretName": "s3" } })
}

fn claim(path: &str) -> Value {
    json!({ "claim": { "name": "backups", "path": path } })
}

/// Returns a backup of `shop/orders` that was started in this minute, and took 30 seconds.
fn backup(minute: i64, destination: &Value) -> MetaStoreBackup {
    let object = json!({
        "metadata": {
            "name": format!("daily-{minute}"),
            "namespace": "shop",
            "uid": "6f1c",
            "creationTimestamp": time(60 * minute),
        },
        "spec": { "clusterName": "orders", "destination": destination },
        "status": { "completedAt": time(60 * minute + 30) },
    });
    serde_json::from_value(object).unwrap()
}

fn cluster(namespace: &str, source: &Value, status: &Value) -> MetaStoreCluster {
    let object = json!({
        "metadata": { "name": "clone", "namespace": namespace },
        "spec": { "version": "1.0.0", "bootstrap": { "restore": source } },
        "status": status,
    });
    serde_json::from_value(object).unwrap()
}

fn restore(namespace: &str, source: &Value) -> Option<BackupReference> {
    BackupReference::of_cluster(&cluster(namespace, source, &Value::Null))
}

fn newest(mut directory: Value, before: Option<i64>) -> Value {
    directory["newest"] =
        json!({ "clusterName": "orders", "namespace": "shop", "before": before.map(time) });
    directory
}

fn kept_of(backups: &[MetaStoreBackup], reference: Option<BackupReference>) -> Vec<String> {
    let all: Vec<_> = backups.iter().collect();
    let kept = |backup| Some(kept_backup(backup, &all, reference.as_slice())?.name);
    backups.iter().filter_map(kept).collect()
}

/// Returns which of three backups in this directory are kept.
fn kept(directory: &Value, reference: Option<BackupReference>) -> Vec<String> {
    let backups = [1, 2, 3].map(|minute| backup(minute, directory));
    kept_of(&backups, reference)
}

#[test]
fn a_new_cluster_keeps_its_backup_until_it_is_bootstrapped() {
    let source = json!({ "backupName": "daily-1" });
    assert_eq!(kept(&claim(""), restore("shop", &source)), ["daily-1"]);
    assert_eq!(kept(&claim(""), restore("other", &source)), NONE);

    let running = cluster("shop", &source, &json!({ "clusterId": "1" }));
    assert!(BackupReference::of_cluster(&running).is_none());
}

#[test]
fn a_file_in_a_bucket_is_kept_for_any_namespace_and_one_on_a_claim_for_its_own() {
    let in_bucket = restore("other", &bucket("/orders/daily-2-6f1c.db.gz"));
    assert_eq!(kept(&bucket("orders/"), in_bucket.clone()), ["daily-2"]);
    assert_eq!(kept(&bucket("users"), in_bucket), NONE);

    let on_claim = claim("./orders//daily-2-6f1c.db.gz");
    let directory = claim("orders");
    assert_eq!(kept(&directory, restore("shop", &on_claim)), ["daily-2"]);
    assert_eq!(kept(&directory, restore("other", &on_claim)), NONE);
}

#[test]
fn a_search_keeps_what_it_may_find() {
    let directory = bucket("orders");
    let search = |before| restore("other", &newest(directory.clone(), before));
    assert_eq!(kept(&directory, search(None)), ["daily-3"]);
    assert_eq!(kept(&directory, search(Some(170))), ["daily-2"]);
    // The snapshot of the second backup may have been taken before or after this time.
    assert_eq!(kept(&directory, search(Some(130))), ["daily-1", "daily-2"]);
    assert_eq!(kept(&directory, search(Some(10))), NONE);
    assert_eq!(kept(&bucket("users"), search(None)), NONE);

    let mut of_other_cluster = newest(directory.clone(), None);
    of_other_cluster["newest"]["clusterName"] = json!("users");
    assert_eq!(kept(&directory, restore("shop", &of_other_cluster)), NONE);
}

#[test]
fn a_search_keeps_a_copy_that_was_made_after_its_time() {
    let mut copy = backup(9, &bucket("copies"));
    copy.spec.copy_of = Some("daily-1".into());
    let search = restore("shop", &newest(bucket("copies"), Some(100)));
    assert_eq!(kept_of(&[copy], search), ["daily-9"]);
}

#[test]
fn a_task_keeps_the_backup_that_it_has_tested_until_it_is_finished() {
    let source = newest(claim("orders"), None);
    let selected = "claim://backups/orders/daily-1-6f1c.db.gz";
    let status = json!({ "clusterId": "1", "selectedBackup": selected });
    let cluster = cluster("shop", &source, &status);
    let reference = |status: Value| {
        let task = json!({
            "metadata": { "name": "undo", "namespace": "shop" },
            "spec": { "clusterName": "clone", "restore": { "source": source, "confirm": "1" } },
            "status": status,
        });
        let task: MetaStoreTask = serde_json::from_value(task).unwrap();
        BackupReference::of_task(&task, Some(&cluster))
    };
    let running = reference(Value::Null);
    assert_eq!(kept(&claim("orders"), running), ["daily-1", "daily-3"]);
    assert!(reference(json!({ "finishedAt": time(500) })).is_none());
}

#[test]
fn a_copy_keeps_its_original_until_it_is_complete() {
    let mut copy = backup(9, &bucket("copies"));
    copy.spec.copy_of = Some("daily-2".into());
    assert!(BackupReference::of_copy(&copy).is_none());

    copy.status = None;
    let reference = BackupReference::of_copy(&copy);
    assert_eq!(kept(&claim(""), reference), ["daily-2"]);
}

#[test]
fn the_condition_says_why_a_backup_is_kept() {
    let reference = restore("shop", &json!({ "backupName": "daily-1" }));
    let kept = kept_backup(&backup(1, &claim("")), &[], reference.as_slice());
    let healthy = backup_condition(Some(true), Reason::AsWanted, "daily-3 succeeded".into());
    let condition = with_kept_backups(healthy, kept.as_slice());
    assert_eq!(condition.status, Some(true));
    expect!["daily-3 succeeded; daily-1 has expired, and is kept for the restore of the MetaStoreCluster shop/clone"]
        .assert_eq(&condition.message);
}
