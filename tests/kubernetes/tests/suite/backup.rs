//! Backups are written, verified and deleted after their retention, and a new cluster is restored from one. A cluster
//! on disk keeps its data during hibernation.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, S3, apply, claim, get, kubectl, wait, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Number by which a restore raises the revision by default.
const REVISION_BUMP: i64 = 1_000_000_000;
/// Timeout for two backups that are scheduled every minute, and for the deletion of the first one.
const SCHEDULE_TIMEOUT: Duration = Duration::from_secs(360);

/// Restores a backup of a cluster into a new one, and compares the two.
fn check_restored_cluster(
    name: &str,
    source: &Value,
    former: &Cluster,
    backup: &Value,
) -> Result<()> {
    let cluster = Cluster::create(name, json!({ "bootstrap": { "restore": source } }))?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    let (expected, actual) = (former.content()?, cluster.content()?);
    ensure!(
        expected == actual,
        "other keys were restored than there were"
    );
    let revision = backup["revision"].as_i64().context("no revision")?;
    let now = cluster.revision()?;
    ensure!(
        now >= revision + REVISION_BUMP,
        "revision {revision} became {now}"
    );
    Ok(())
}

#[test]
fn a_backup_on_a_volume_is_verified_and_begins_a_new_cluster() -> Result<()> {
    claim("backups")?;
    let cluster = Cluster::start("saved", json!({}))?;
    cluster.fill(2)?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let destination = json!({ "claim": { "name": "backups", "path": "saved" } });
    let backup = cluster.back_up("monday", &destination)?;
    ensure!(
        backup["revision"] == cluster.revision()?,
        "the backup is not up to date: {backup}"
    );
    check_restored_cluster(
        "returned",
        &json!({ "backupName": "monday" }),
        &cluster,
        &backup,
    )
}

#[test]
fn a_backup_in_a_bucket_is_verified_and_begins_a_new_cluster() -> Result<()> {
    let s3 = S3::start()?;
    let cluster = Cluster::start("uploaded", json!({ "replicas": 1 }))?;
    // More than one part of an upload.
    cluster.fill(20)?;
    let backup = cluster.back_up("tuesday", &s3.destination("uploaded"))?;
    let location = backup["location"].as_str().context("no location")?;
    ensure!(
        location.starts_with("s3://backups/uploaded/tuesday-"),
        "it is at {location}"
    );
    // The backup is found without its object, as after the loss of the Kubernetes cluster.
    kubectl(&["delete", "metastorebackup/tuesday"])?;
    let mut source = s3.destination("uploaded");
    source["newest"] = json!({ "clusterName": cluster.name() });
    check_restored_cluster("downloaded", &source, &cluster, &backup)
}

#[test]
fn a_backup_is_copied_to_another_volume_while_its_cluster_sleeps() -> Result<()> {
    claim("originals")?;
    claim("copies")?;
    let cluster = Cluster::start("copied", json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let original = cluster.back_up("friday", &json!({ "claim": { "name": "originals" } }))?;
    cluster.change(&json!({ "hibernated": true }))?;
    cluster.wait_for("jsonpath={.status.replicas}=0", TIMEOUT)?;
    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreBackup",
        "metadata": { "name": "friday-copy" },
        "spec": {
            "clusterName": cluster.name(),
            "copyOf": "friday",
            "destination": { "claim": { "name": "copies" } },
        },
    }))?;
    let object = "metastorebackup/friday-copy";
    wait(object, "condition=Succeeded", TIMEOUT)?;
    let copy = get(object)?["status"].clone();
    for field in ["revision", "sizeBytes", "sha256", "version"] {
        let is_same = !copy[field].is_null() && copy[field] == original[field];
        ensure!(is_same, "the copy of {original} is {copy}");
    }
    cluster.change(&json!({ "hibernated": false }))?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    let read = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(read == "hello\n", "after the sleep there is {read:?}");
    Ok(())
}

#[test]
fn a_backup_that_cannot_start_reports_what_is_missing() -> Result<()> {
    let cluster = Cluster::start("unsaved", json!({ "replicas": 1 }))?;
    let destination =
        json!({ "s3": { "bucket": "backups", "credentialsSecretName": "nobodys-key" } });
    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreBackup",
        "metadata": { "name": "thursday" },
        "spec": { "clusterName": cluster.name(), "destination": destination },
    }))?;
    wait_until("a word of the missing Secret", TIMEOUT, || {
        let backup = get("metastorebackup/thursday")?;
        let message = backup["status"]["conditions"][0]["message"].as_str();
        let is_reported = message.is_some_and(|message| message.contains("nobodys-key"));
        Ok(is_reported.then_some(()))
    })
}

#[test]
fn an_in_place_restore_makes_informers_list_again() -> Result<()> {
    claim("returns")?;
    let cluster = Cluster::start("undone", json!({}))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let destination = json!({ "claim": { "name": "returns", "path": "undone" } });
    cluster.back_up("wednesday", &destination)?;

    let restore = |source: &Value| -> Result<Value> {
        let uid = &cluster.object()?["metadata"]["uid"];
        Ok(json!({ "restore": { "source": source, "confirm": uid } }))
    };
    let pods = cluster.pods()?;
    let missing = json!({ "claim": { "name": "returns", "path": "nothing.db" } });
    let result = cluster.run_task("missing", &restore(&missing)?, 3 * TIMEOUT)?;
    ensure!(!result.succeeded, "{}", result.message);
    ensure!(cluster.pods()? == pods, "members ended for a missing file");

    restore_in_place(
        &cluster,
        "once",
        &restore(&json!({ "backupName": "wednesday" }))?,
    )?;
    // The second restore uses a backup that is older than the first restore. It is found by the cluster's name.
    let mut newest = destination;
    newest["newest"] = json!({ "clusterName": cluster.name() });
    let message = restore_in_place(&cluster, "again", &restore(&newest)?)?;
    let file = "claim://returns/undone/wednesday-";
    ensure!(message.contains(file), "no backup is named: {message}");
    Ok(())
}

/// Deletes a key that a backup contains, restores the backup in place, and checks that clients notice it: the revision
/// is higher, former watches are cancelled, and no former member remains. Returns the message of the task.
fn restore_in_place(cluster: &Cluster, name: &str, request: &Value) -> Result<String> {
    cluster.etcdctl(&["del", "greeting"])?;
    let (before, members) = (cluster.revision()?, cluster.members()?);
    let result = cluster.run_task(name, request, 3 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    let greeting = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(greeting.trim() == "hello", "greeting is {greeting:?}");
    let now = cluster.revision()?;
    ensure!(now > before, "revision {before} became {now}");
    let oldest = cluster.watch_compacted("greeting", before + 1)?;
    ensure!(
        oldest > before,
        "a watcher from {before} may go on at {oldest}"
    );
    let is_former = |(name, id): (&String, &String)| members.get(name) == Some(id);
    let after = cluster.members()?;
    ensure!(
        !after.iter().any(is_former),
        "a former member is back: {after:?}"
    );
    Ok(result.message)
}

/// Returns etcd's hash of all keys up to a revision.
fn hash(cluster: &Cluster, revision: i64) -> Result<Value> {
    let revision = format!("--rev={revision}");
    let response = cluster.etcdctl(&["endpoint", "hashkv", &revision, "--write-out=json"])?;
    let response: Value = serde_json::from_str(&response)?;
    let hash = &response[0]["HashKV"]["hash"];
    ensure!(hash.is_number(), "no hash in {response}");
    Ok(hash.clone())
}

#[test]
fn a_point_in_time_between_two_backups_is_restored() -> Result<()> {
    claim("moments")?;
    let cluster = Cluster::start("recorded", json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    // The scheduled time is not reached. The first backup is created because archived changes need one.
    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreBackupSchedule",
        "metadata": { "name": "moments" },
        "spec": {
            "clusterName": cluster.name(),
            "schedule": "0 0 1 1 *",
            "destination": { "claim": { "name": "moments" } },
            "continuous": { "intervalSeconds": 1 },
        },
    }))?;
    let backup = wait_until("a backup", TIMEOUT, || {
        let all = get("metastorebackups")?;
        let mut all = all["items"].as_array().into_iter().flatten().cloned();
        Ok(all.find(|backup| backup["metadata"]["labels"]["metastore.io/schedule"] == "moments"))
    })?;
    let name = backup["metadata"]["name"].as_str().context("no name")?;
    let object = format!("metastorebackup/{name}");
    wait(&object, "condition=Verified", TIMEOUT)?;
    wait(&object, "condition=Continuous", TIMEOUT)?;

    cluster.etcdctl(&["put", "greeting", "good evening"])?;
    cluster.fill(2)?;
    let (target, content) = (cluster.revision()?, cluster.content()?);
    cluster.etcdctl(&["del", "", "--from-key"])?;
    let last = cluster.revision()?;
    let uid = backup["metadata"]["uid"].as_str().context("no uid")?;
    let job = format!("--selector=batch.kubernetes.io/job-name=changes-{uid}");
    wait_until("the storing of all changes", TIMEOUT, || {
        let logs = kubectl(&["logs", &job, "--tail=-1"])?;
        let stored = logs.lines().filter_map(|line| {
            let revision = line.strip_prefix("all changes up to revision ")?;
            revision.split(' ').next()?.parse::<i64>().ok()
        });
        Ok(stored.max().filter(|stored| *stored >= last))
    })?;

    let source = json!({ "backupName": name, "until": { "revision": target }, "revisionBump": 0 });
    let bootstrap = json!({ "replicas": 1, "bootstrap": { "restore": source } });
    let restored = Cluster::create("replayed", bootstrap)?;
    restored.wait_until_settled(1, 2 * TIMEOUT)?;
    ensure!(restored.content()? == content, "other keys than there were");
    let (actual, expected) = (hash(&restored, target)?, hash(&cluster, target)?);
    ensure!(
        actual == expected,
        "another history: {actual} and {expected}"
    );

    let suspended = json!({ "spec": { "suspended": true } }).to_string();
    let schedule = "metastorebackupschedule/moments";
    kubectl(&["patch", schedule, "--type=merge", "--patch", &suspended])?;
    wait(&object, "condition=Continuous=false", TIMEOUT)
}

#[test]
fn a_schedule_keeps_as_many_backups_as_it_says() -> Result<()> {
    claim("rounds")?;
    let cluster = Cluster::start("scheduled", json!({ "replicas": 1 }))?;
    let writer = cluster.write()?;
    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreBackupSchedule",
        "metadata": { "name": "rounds" },
        "spec": {
            "clusterName": cluster.name(),
            "schedule": "* * * * *",
            "destination": { "claim": { "name": "rounds" } },
            "retention": { "count": 1 },
            "verify": false,
        },
    }))?;
    let backups = || -> Result<Vec<String>> {
        let all = get("metastorebackups")?;
        let names = all["items"].as_array().into_iter().flatten();
        let names = names.filter_map(|backup| backup["metadata"]["name"].as_str());
        let scheduled = names.filter(|name| name.starts_with("rounds-"));
        Ok(scheduled.map(str::to_owned).collect())
    };
    let first = wait_until("a first backup", SCHEDULE_TIMEOUT, || Ok(backups()?.pop()))?;
    wait_until("the end of the first backup", SCHEDULE_TIMEOUT, || {
        let remaining = backups()?;
        Ok((!remaining.is_empty() && !remaining.contains(&first)).then_some(()))
    })?;
    cluster.wait_for("condition=BackupHealthy", TIMEOUT)?;
    writer.finish()?;
    let suspended = json!({ "spec": { "suspended": true } }).to_string();
    kubectl(&[
        "patch",
        "metastorebackupschedule/rounds",
        "--type=merge",
        "--patch",
        &suspended,
    ])
    .map(drop)
}

#[test]
fn an_expired_backup_is_kept_while_a_restore_waits_for_its_node() -> Result<()> {
    claim("awaited")?;
    let cluster = Cluster::start("awaited", json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let destination = json!({ "claim": { "name": "awaited" } });
    for name in ["awaited-old", "awaited-new"] {
        cluster.back_up(name, &destination)?;
        let label = "metastore.io/schedule=awaited";
        kubectl(&["label", "metastorebackup", name, label])?;
    }
    let spec = json!({
        "replicas": 1,
        "scheduling": { "nodeSelector": { "pool": "missing" } },
        "bootstrap": { "restore": { "backupName": "awaited-old" } },
    });
    let waiting = Cluster::create("waiting-for-node", spec)?;

    apply(&json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreBackupSchedule",
        "metadata": { "name": "awaited" },
        "spec": {
            "clusterName": cluster.name(),
            "schedule": "0 0 1 1 *",
            "destination": destination,
            "retention": { "count": 1 },
        },
    }))?;
    wait_until("a status that names the restore", TIMEOUT, || {
        let status = get("metastorebackupschedule/awaited")?["status"].to_string();
        let is_named = status.contains("awaited-old has expired, and is kept")
            && status.contains(waiting.name());
        Ok(is_named.then_some(()))
    })?;

    waiting.change(&json!({ "scheduling": null }))?;
    waiting.wait_until_settled(1, 2 * TIMEOUT)?;
    ensure!(waiting.content()? == cluster.content()?, "other keys");
    wait("metastorebackup/awaited-old", "delete", TIMEOUT)
}
