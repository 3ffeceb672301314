//! `deletionProtection` holds without the operator, and the status says if nothing enforces it.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, UninstalledChart, get, kubectl, upgrade_operator, wait_until,
};
use serde_json::json;

use crate::TIMEOUT;

const CLUSTER: &str = "metastorecluster/protected";

fn expect_denials() -> Result<()> {
    let collection = format!(
        "--raw=/apis/metastore.io/v1beta1/namespaces/{NAMESPACE}/metastoreclusters?fieldSelector=metadata.name=protected"
    );
    let deletions: [&[&str]; 6] = [
        &[CLUSTER],
        &[CLUSTER, "--cascade=foreground"],
        &[CLUSTER, "--cascade=orphan"],
        &[
            "metastoreclusters.v1alpha1.metastore.io/protected",
            "--force",
        ],
        &[&collection],
        // Later cases need the namespace even if this one fails.
        &["namespace", NAMESPACE, "--dry-run=server"],
    ];
    for arguments in deletions {
        let result = format!("{:?}", kubectl(&[&["delete"], arguments].concat()));
        ensure!(
            result.contains("protected has deletionProtection"),
            "{arguments:?}: {result}"
        );
    }
    Ok(())
}

#[test]
fn a_protected_cluster_and_its_namespace_cannot_be_deleted() -> Result<()> {
    let cluster = Cluster::start("protected", json!({ "replicas": 1 }))?;
    let pods = cluster.pods()?;
    let selector = "--selector=app.kubernetes.io/name=metastore-operator";
    kubectl(&["delete", "validatingadmissionpolicybindings", selector])?;
    // The API server reloads its policies every second.
    wait_until("a status that names the missing policy", TIMEOUT, || {
        cluster.change(&json!({ "deletionProtection": false }))?;
        cluster.change(&json!({ "deletionProtection": true }))?;
        let status = cluster.object()?["status"].to_string();
        Ok(status.contains("crds.deletionPolicies=true").then_some(()))
    })?;
    cluster.wait_for_reason("Ready", "PolicyMissing", TIMEOUT)?;

    upgrade_operator(&[])?;
    cluster.wait_for("condition=DeletionProtected", TIMEOUT)?;
    cluster.wait_for("condition=Ready", TIMEOUT)?;
    expect_denials()?;
    kubectl(&["create", "namespace", "e2e-passing-by"])?;
    kubectl(&["delete", "namespace", "e2e-passing-by", "--wait=false"])?;

    let uninstalled_chart = UninstalledChart::uninstall()?;
    expect_denials()?;
    drop(uninstalled_chart);
    ensure!(cluster.pods()? == pods, "the member has restarted");
    let owners = || anyhow::Ok(get("pvc/data-protected-0")?["metadata"]["ownerReferences"].take());
    ensure!(owners()?.is_null(), "the volume would go with the CRD");

    cluster.change(&json!({ "deletionProtection": false }))?;
    ensure!(owners()?.is_array(), "the volume would remain");
    kubectl(&["delete", CLUSTER]).map(drop)
}
