//! Changes are archived on another node when that of the archiver fails.

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, Pool, Worker, apply, has_time_limits, kubectl, wait, wait_until,
};
use serde_json::json;

use crate::TIMEOUT;

const NAME: &str = "followed";
/// Maximum time on an idle machine from the failure of a node until changes are archived again.
const RESUME_TIMEOUT: Duration = Duration::from_secs(90);

/// Creates a schedule with a change archive, and returns the name of its first backup.
fn start_archive(cluster: &Cluster, pool: &Pool) -> Result<String> {
    apply(&json!({
        "apiVersion": "metastore.io/v1beta1",
        "kind": "MetaStoreBackupSchedule",
        "metadata": { "name": NAME },
        "spec": {
            "clusterName": cluster.name(),
            "schedule": "0 0 1 1 *",
            "destination": pool.shared_destination(cluster)?,
            "continuous": { "intervalSeconds": 1 },
        },
    }))?;
    let selector = format!("--selector=metastore.io/schedule={NAME}");
    let output = "--output=jsonpath={.items[*].metadata.name}";
    let name = wait_until("a backup", TIMEOUT, || {
        let name = kubectl(&["get", "metastorebackups", &selector, output])?;
        Ok(Some(name).filter(|name| !name.is_empty()))
    })?;
    wait(
        &format!("metastorebackup/{name}"),
        "condition=Continuous",
        TIMEOUT,
    )?;
    cluster.wait_for("condition=BackupHealthy", TIMEOUT)?;
    Ok(name)
}

/// Writes a key, and waits until a pod on this node has archived it.
fn archive_write(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.etcdctl(&["put", worker.name(), "archives"])?;
    let line = format!("up to revision {} are archived", cluster.revision()?);
    let node = format!(
        "--field-selector=spec.nodeName={},status.phase=Running",
        worker.name()
    );
    let result = wait_until(&line, TIMEOUT, || {
        let pods = kubectl(&["get", "pods", &node, "--output=name"])?;
        let mut archivers = pods.lines().filter(|pod| pod.starts_with("pod/changes-"));
        let has_line = |pod| kubectl(&["logs", pod]).is_ok_and(|log| log.contains(&line));
        Ok(archivers.any(has_line).then_some(()))
    });
    result.with_context(|| cluster.description())
}

#[test]
#[ignore = "needs the lab's workers"]
fn changes_are_archived_after_their_node_has_died_or_was_cut_off() -> Result<()> {
    let pool = Pool::new(NAME);
    let (home, scheduling) = (pool.add("a")?, pool.scheduling(json!({})));
    let cluster = Cluster::start(NAME, json!({ "replicas": 1, "scheduling": scheduling }))?;
    home.cordon()?;
    let dead = pool.add("a")?;
    let backup = start_archive(&cluster, &pool)?;
    archive_write(&cluster, &dead)?;

    let isolated = pool.add("a")?;
    dead.power_off()?;
    let failed = Instant::now();
    archive_write(&cluster, &isolated)?;
    let delay = failed.elapsed();
    writeln!(
        std::io::stderr(),
        "measured: archived again after {delay:.1?}"
    )?;
    ensure!(
        delay < RESUME_TIMEOUT || !has_time_limits(),
        "archived again after {delay:?}"
    );
    cluster.wait_for("condition=BackupHealthy", TIMEOUT)?;

    isolated.cut_off()?;
    cluster.wait_for("condition=BackupHealthy=false", 2 * TIMEOUT)?;
    home.uncordon()?;
    archive_write(&cluster, &home)?;
    // The former archiver continues after its own last file until its kubelet stops it.
    isolated.reconnect()?;
    wait(
        &format!("node/{}", isolated.name()),
        "condition=Ready",
        TIMEOUT,
    )?;
    archive_write(&cluster, &home)?;
    cluster.wait_for("condition=BackupHealthy", TIMEOUT)?;

    let source = json!({ "backupName": backup, "until": { "revision": cluster.revision()? } });
    let spec =
        json!({ "replicas": 1, "scheduling": scheduling, "bootstrap": { "restore": source } });
    let restored = Cluster::start("followed-again", spec)?;
    ensure!(
        restored.content()? == cluster.content()?,
        "other keys than there were"
    );
    kubectl(&["delete", "metastorebackupschedule", NAME]).map(drop)
}
