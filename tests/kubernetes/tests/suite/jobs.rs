//! A Job that cannot start reports the cause, and is replaced when its spec is corrected. An injected sidecar delays nothing.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, apply, claim, find, get, kubectl, wait, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Time within which a corrected spec takes effect.
const CORRECTION_TIMEOUT: Duration = Duration::from_secs(30);

fn create(kind: &str, name: &str, spec: &Value) -> Result<String> {
    apply(
        &json!({ "apiVersion": "metastore.io/v1beta1", "kind": kind, "metadata": { "name": name }, "spec": spec }),
    )?;
    Ok(format!("{}/{name}", kind.to_lowercase()))
}

fn change(object: &str, spec: &Value) -> Result<()> {
    let patch = json!({ "spec": spec }).to_string();
    kubectl(&["patch", object, "--type=merge", "--patch", &patch]).map(drop)
}

fn on_claim(name: &str) -> Value {
    json!({ "claim": { "name": name } })
}

/// Waits until the output of `kubectl get` or `kubectl describe` has all these texts.
fn wait_for_output(verb: &str, object: &str, texts: &[&str]) -> Result<()> {
    let shown = wait_until(&format!("{texts:?} for {object}"), TIMEOUT, || {
        let output = kubectl(&[verb, object])?;
        Ok(texts.iter().all(|text| output.contains(text)).then_some(()))
    });
    shown.with_context(|| kubectl(&["describe", object]).unwrap_or_default())
}

/// Corrects a spec, and waits until the object `former` is deleted or replaced.
fn correct(object: &str, spec: &Value, former: &str) -> Result<()> {
    let uid = get(former)?["metadata"]["uid"].clone();
    change(object, spec)?;
    wait_until(&format!("the end of {former}"), CORRECTION_TIMEOUT, || {
        let is_gone = find(former)?.is_none_or(|current| current["metadata"]["uid"] != uid);
        Ok(is_gone.then_some(()))
    })
}

fn job_of(backup: &str) -> Result<String> {
    let uid = kubectl(&["get", backup, "--output=jsonpath={.metadata.uid}"])?;
    Ok(format!("job/backup-{uid}"))
}

fn cluster_with_greeting(name: &str, spec: Value) -> Result<Cluster> {
    claim(name)?;
    let cluster = Cluster::create(name, spec)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    Ok(cluster)
}

fn check_greeting(cluster: &Cluster) -> Result<()> {
    cluster.wait_until_settled(1, TIMEOUT)?;
    let greeting = cluster.read("greeting", TIMEOUT)?;
    ensure!(greeting.trim() == "hello", "the greeting is {greeting}");
    Ok(())
}

#[test]
fn a_schedule_shows_its_mistakes_and_follows_their_correction() -> Result<()> {
    let cluster = cluster_with_greeting("rescheduled", json!({ "replicas": 1 }))?;
    // With a change archive the first backup is due at once.
    let spec = json!({ "clusterName": cluster.name(), "schedule": "@nightly", "destination": on_claim("misspelt"), "continuous": {} });
    let schedule = create("MetaStoreBackupSchedule", "rescheduled", &spec)?;
    wait_for_output("get", &schedule, &["Refused", "@daily"])?;
    change(&schedule, &json!({ "schedule": "@yearly" }))?;
    wait_for_output("get", &schedule, &["JobBlocked", "\"misspelt\" not found"])?;
    let selector = "--selector=metastore.io/schedule=rescheduled";
    let waiting = kubectl(&["get", "metastorebackups", selector, "--output=name"])?;
    correct(
        &schedule,
        &json!({ "destination": on_claim("rescheduled") }),
        waiting.trim(),
    )?;
    wait(&schedule, "condition=BackupHealthy", TIMEOUT)?;
    kubectl(&["delete", &schedule]).map(drop)
}

#[test]
fn a_backup_and_a_restore_show_their_mistakes_and_follow_their_correction() -> Result<()> {
    let cluster = cluster_with_greeting("corrected", json!({ "replicas": 1 }))?;
    let bucket = json!({ "s3": { "bucket": "backups", "serviceAccountName": "misspelt" } });
    let spec = json!({ "clusterName": cluster.name(), "destination": bucket });
    let backup = create("MetaStoreBackup", "corrected", &spec)?;
    wait_for_output("get", &backup, &["JobBlocked", "\"misspelt\" not found"])?;
    let destination = json!({ "s3": null, "claim": { "name": "corrected" } });
    correct(
        &backup,
        &json!({ "destination": destination }),
        &job_of(&backup)?,
    )?;
    wait(&backup, "condition=Ready", TIMEOUT)?;
    let changed = change(&backup, &json!({ "destination": on_claim("other") }));
    ensure!(changed.is_err(), "a written backup was changed");

    let source =
        json!({ "claim": { "name": "misspelt" }, "newest": { "clusterName": cluster.name() } });
    let scheduling = json!({ "nodeSelector": { "disk": "misspelt" } });
    let spec =
        json!({ "replicas": 1, "bootstrap": { "restore": source }, "scheduling": scheduling });
    let restored = Cluster::create("corrected-too", spec)?;
    let (object, job) = (
        "metastorecluster/corrected-too",
        "job/corrected-too-restore",
    );
    wait_for_output(
        "describe",
        object,
        &["JobBlocked", "\"misspelt\" not found"],
    )?;
    correct(
        object,
        &json!({ "bootstrap": { "restore": on_claim("corrected") } }),
        job,
    )?;
    wait_for_output(
        "describe",
        object,
        &["JobBlocked", "node affinity/selector"],
    )?;
    correct(
        object,
        &json!({ "scheduling": { "nodeSelector": null } }),
        job,
    )?;
    check_greeting(&restored)
}

/// Makes the API server add a container that never exits to the pods of Jobs that have the label `mesh`.
fn inject_sidecars() -> Result<()> {
    let arguments = json!([
        "--data-dir=/scratch/sidecar",
        "--listen-client-urls=http://127.0.0.1:12379",
        "--advertise-client-urls=http://127.0.0.1:12379",
        "--listen-peer-urls=http://127.0.0.1:12380",
    ]);
    let patch = format!(
        "[JSONPatch{{op: 'copy', from: '/spec/containers/0', path: '/spec/containers/1'}}, \
         JSONPatch{{op: 'replace', path: '/spec/containers/1/name', value: 'mesh'}}, \
         JSONPatch{{op: 'replace', path: '/spec/containers/1/command', value: ['metastore']}}, \
         JSONPatch{{op: 'replace', path: '/spec/containers/1/args', value: {arguments}}}]"
    );
    let labels = json!({ "mesh": "injected", "app.kubernetes.io/name": "metastore-archive" });
    let pods = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let policy = json!({
        "matchConstraints": { "objectSelector": { "matchLabels": labels }, "resourceRules": [pods] },
        "reinvocationPolicy": "Never",
        "mutations": [{ "patchType": "JSONPatch", "jsonPatch": { "expression": patch } }],
    });
    let binding = json!({ "policyName": "mesh" });
    for (kind, spec) in [
        ("MutatingAdmissionPolicy", policy),
        ("MutatingAdmissionPolicyBinding", binding),
    ] {
        let version = "admissionregistration.k8s.io/v1beta1";
        apply(
            &json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "mesh" }, "spec": spec }),
        )?;
    }
    Ok(())
}

#[test]
fn backups_and_restores_end_despite_an_injected_sidecar() -> Result<()> {
    inject_sidecars()?;
    let mut spec = json!({ "replicas": 1, "pod": { "labels": { "mesh": "injected" } } });
    let cluster = cluster_with_greeting("meshed", spec.clone())?;
    cluster.back_up("meshed", &on_claim("meshed"))?;
    let job = get(&job_of("metastorebackup/meshed")?)?;
    ensure!(
        job["spec"]["suspend"] == true,
        "no sidecar was stopped: {job}"
    );

    spec["bootstrap"] = json!({ "restore": { "backupName": "meshed" } });
    check_greeting(&Cluster::create("meshed-too", spec)?)?;

    let uid = cluster.object()?["metadata"]["uid"].clone();
    let restore = |source: Value| json!({ "restore": { "source": source, "confirm": uid } });
    let missing = json!({ "claim": { "name": "meshed", "path": "missing.db.gz" } });
    let failed = cluster.run_task("missing", &restore(missing), 2 * TIMEOUT)?;
    ensure!(
        !failed.succeeded && failed.message.contains("missing.db.gz"),
        "{failed:?}"
    );
    cluster.etcdctl(&["put", "greeting", "goodbye"])?;
    let restored = cluster.run_task(
        "restore",
        &restore(json!({ "backupName": "meshed" })),
        TIMEOUT,
    )?;
    ensure!(restored.succeeded, "{restored:?}");
    check_greeting(&cluster)?;

    let selector = "--selector=mesh=injected,app.kubernetes.io/name=metastore-archive";
    wait_until("the end of all sidecars", TIMEOUT, || {
        let running = kubectl(&[
            "get",
            "pods",
            selector,
            "--field-selector=status.phase=Running",
            "--output=name",
        ])?;
        Ok(running.trim().is_empty().then_some(()))
    })
}
