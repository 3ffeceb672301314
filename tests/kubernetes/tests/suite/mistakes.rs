//! The status names what Kubernetes cannot carry out, and a corrected spec undoes it without any other command.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, apply, get, kubectl, plugin, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Far less than the time after which a pod counts as failed.
const CORRECTION_TIMEOUT: Duration = Duration::from_secs(180);

/// Waits until `kubectl get` shows this reason, and a message with this text.
fn wait_for_cause(cluster: &Cluster, reason: &str, text: &str) -> Result<()> {
    let row = || kubectl(&["get", "metastorecluster", cluster.name(), "--output=wide"]);
    wait_until(reason, CORRECTION_TIMEOUT, || {
        let row = row()?;
        Ok((row.contains(reason) && row.contains(text)).then_some(()))
    })
    .with_context(|| row().unwrap_or_default())
}

fn claim_size(cluster: &Cluster, ordinal: u32) -> Result<Value> {
    let claim = get(&format!("pvc/data-{}", cluster.member(ordinal)))?;
    Ok(claim["spec"]["resources"]["requests"]["storage"].clone())
}

#[test]
fn a_new_cluster_names_each_mistake_and_starts_when_all_are_corrected() -> Result<()> {
    let roots = json!({ "name": "roots", "configMap": { "name": "no-roots" } });
    let mount = json!({ "name": "metastore", "volumeMounts": [{ "name": "roots", "mountPath": "/roots" }] });
    let spec = json!({
        "replicas": 1,
        "clusterDomain": "cluster.lokal",
        "storage": { "size": "1Gi", "retention": "Delete", "className": "fats" },
        "pod": { "template": { "spec": { "volumes": [roots], "containers": [mount] } } },
        "version": "9.9.9",
        "extraArgs": { "no-such-flag": "1" },
    });
    let cluster = Cluster::create("mistaken", spec)?;
    for (reason, text, correction) in [
        (
            "DomainUnknown",
            "set `clusterDomain` to cluster.local",
            json!({ "clusterDomain": null }),
        ),
        (
            "VolumeUnavailable",
            "\"fats\" not found",
            json!({ "storage": { "className": null } }),
        ),
        (
            "PodNotStarted",
            "\"no-roots\" not found",
            json!({ "pod": { "template": null } }),
        ),
        (
            "ImageUnavailable",
            "9.9.9",
            json!({ "version": env!("CARGO_PKG_VERSION") }),
        ),
        (
            "MemberCrashing",
            "no-such-flag",
            json!({ "extraArgs": null }),
        ),
    ] {
        wait_for_cause(&cluster, reason, text)?;
        cluster.change(&correction)?;
    }
    cluster.wait_until_settled(1, CORRECTION_TIMEOUT)?;
    let events = kubectl(&["events", "--for=metastorecluster/mistaken"])?;
    ensure!(events.contains("\"fats\" not found"), "{events}");
    Ok(())
}

#[test]
fn a_member_that_is_killed_for_memory_is_reported() -> Result<()> {
    let resources = json!({ "limits": { "memory": "64Mi" } });
    let spec = json!({ "replicas": 1, "engine": "Memory", "resources": resources });
    let cluster = Cluster::create("starved", spec)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    // The kubelet restarts the member at once after the first kill, and waits longer after each further one.
    wait_until(
        "a member that is killed repeatedly",
        CORRECTION_TIMEOUT,
        || {
            ensure!(cluster.fill(128).is_err(), "the member has survived");
            let restarts = cluster.runs(1)?[0].1.as_u64();
            Ok((restarts >= Some(2)).then_some(()))
        },
    )?;
    wait_for_cause(&cluster, "OutOfMemory", "resources.limits.memory")?;
    cluster.change(&json!({ "resources": null }))?;
    cluster.wait_until_settled(1, CORRECTION_TIMEOUT)
}

#[test]
fn changes_of_a_running_cluster_can_be_taken_back() -> Result<()> {
    let cluster = Cluster::create(
        "unplaced",
        json!({ "replicas": 1, "tls": { "enabled": false } }),
    )?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    cluster.etcdctl_in_plaintext(&["put", "greeting", "hello"])?;

    cluster.change(&json!({ "scheduling": { "nodeSelector": { "disk": "sdd" } } }))?;
    wait_for_cause(&cluster, "Unschedulable", "selector")?;
    let status = plugin(&["status", cluster.name()])?;
    ensure!(status.contains("no node can run unplaced-0"), "{status}");
    ensure!(!status.contains("restore"), "{status}");
    cluster.change(&json!({ "scheduling": { "nodeSelector": null } }))?;
    cluster.wait_until_settled(1, CORRECTION_TIMEOUT)?;

    let secrets = json!({ "server": "no-server", "peer": "no-peer", "operator": "no-operator" });
    cluster.change(
        &json!({ "tls": { "enabled": true, "client": { "plaintext": true }, "secrets": secrets } }),
    )?;
    cluster.wait_for("jsonpath={.status.tlsPending}=true", TIMEOUT)?;
    cluster.change(&json!({ "tls": { "enabled": false, "client": null, "secrets": null } }))?;
    cluster.wait_for("condition=Ready", CORRECTION_TIMEOUT)?;
    let greeting = cluster.etcdctl_in_plaintext(&["get", "greeting", "--print-value-only"])?;
    ensure!(greeting.trim() == "hello", "the greeting is {greeting}");
    Ok(())
}

#[test]
#[ignore = "needs the lab: it uses one of its storage classes"]
fn sizes_that_a_quota_refuses_are_corrected_and_volumes_shrink() -> Result<()> {
    let metadata = json!({ "name": "lab-rationed" });
    let hard = json!({ "lab-rationed.storageclass.storage.k8s.io/requests.storage": "10Gi" });
    apply(
        &json!({ "apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": { "hard": hard } }),
    )?;
    wait_until("the quota", TIMEOUT, || {
        Ok(get("resourcequota/lab-rationed")?["status"]["used"]
            .as_object()
            .map(drop))
    })?;
    let storage = json!({ "size": "5Gi", "retention": "Delete", "className": "lab-rationed" });
    let cluster = Cluster::create("rationed", json!({ "storage": storage }))?;
    let resize = |size: &str| cluster.change(&json!({ "storage": { "size": size } }));
    wait_for_cause(&cluster, "ObjectRefused", "exceeded quota")?;
    resize("2Gi")?;
    cluster.wait_until_settled(3, TIMEOUT)?;

    let members = cluster.members()?;
    resize("20Gi")?;
    cluster.wait_for(
        "jsonpath={.status.conditions[?(@.type=='UpToDate')].reason}=VolumeFixed",
        TIMEOUT,
    )?;
    resize("2Gi")?;
    cluster.wait_until_settled(3, CORRECTION_TIMEOUT)?;
    ensure!(cluster.members()? == members, "a member was replaced");

    let writer = cluster.write()?;
    resize("1Gi")?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    writer.finish()?;
    for ordinal in 0..3 {
        let size = claim_size(&cluster, ordinal)?;
        ensure!(size == "1Gi", "the claim of member {ordinal} has {size}");
    }
    kubectl(&["delete", "resourcequota/lab-rationed"]).map(drop)
}
