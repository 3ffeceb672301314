//! In a namespace with a LimitRange and a ResourceQuota, the members, the test of their chart and their backups are admitted.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{apply, helm, install_operator, kubectl};
use serde_json::{Value, json};

const NAMESPACE: &str = "e2e-quota";
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../charts/metastore");

fn create(kind: &str, spec: &Value) -> Result<()> {
    let metadata = json!({ "name": "platform", "namespace": NAMESPACE });
    apply(&json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec }))
}

/// Installs a cluster of one member, and runs the test of its chart. An event reports a rejected pod.
fn install_and_test(name: &str, resources: &Value) -> Result<()> {
    let namespace = format!("--namespace={NAMESPACE}");
    let spec = json!({ "replicas": 1, "storage": { "size": "1Gi" }, "resources": resources });
    let values = format!("--set-json=spec={spec}");
    helm(&[
        "install",
        name,
        CHART,
        &values,
        &namespace,
        "--wait",
        "--timeout=300s",
    ])
    .and_then(|_| helm(&["test", name, &namespace, "--timeout=300s"]))
    .map(drop)
    .with_context(|| {
        kubectl(&["get", "events", &namespace]).unwrap_or_else(|error| error.to_string())
    })
}

/// Backs up the cluster `guaranteed` to a claim.
fn back_up(name: &str) -> Result<()> {
    let namespace = format!("--namespace={NAMESPACE}");
    let size = json!({ "requests": { "storage": "1Gi" } });
    create(
        "PersistentVolumeClaim",
        &json!({ "accessModes": ["ReadWriteOnce"], "resources": size }),
    )?;
    apply(&json!({
        "apiVersion": "metastore.io/v1beta1",
        "kind": "MetaStoreBackup",
        "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": { "clusterName": "guaranteed", "destination": { "claim": { "name": "platform" } } },
    }))?;
    let object = format!("metastorebackup/{name}");
    kubectl(&[
        "wait",
        &object,
        &namespace,
        "--for=condition=Ready",
        "--timeout=300s",
    ])
    .map(drop)
    .with_context(|| kubectl(&["get", &object, &namespace]).unwrap_or_default())
}

#[test]
fn members_are_admitted_under_minimums_and_quotas_and_can_be_guaranteed() -> Result<()> {
    let namespace = format!("--namespace={NAMESPACE}");
    kubectl(&["create", "namespace", NAMESPACE])?;
    // The CRDs belong to the other operator's chart.
    install_operator(&["--set=crds.create=false", &namespace])?;
    let minimum = json!({ "type": "Container", "min": { "cpu": "50m", "memory": "64Mi" } });
    create("LimitRange", &json!({ "limits": [minimum] }))?;
    install_and_test("defaults", &json!({}))?;

    create(
        "ResourceQuota",
        &json!({ "hard": { "limits.cpu": "1", "limits.memory": "2Gi" } }),
    )?;
    let amounts = json!({ "cpu": "300m", "memory": "384Mi" });
    install_and_test(
        "guaranteed",
        &json!({ "requests": amounts, "limits": amounts }),
    )?;
    let class = kubectl(&[
        "get",
        "pod/guaranteed-0",
        &namespace,
        "--output=jsonpath={.status.qosClass}",
    ])?;
    ensure!(class == "Guaranteed", "the member is {class}");
    back_up("under-quota")?;
    let minimum = json!({ "type": "Container", "min": { "cpu": "200m", "memory": "256Mi" } });
    create("LimitRange", &json!({ "limits": [minimum] }))?;
    back_up("above-minimum")?;
    // Nothing delays its deletion, so the test does not wait for it.
    kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"]).map(drop)
}
