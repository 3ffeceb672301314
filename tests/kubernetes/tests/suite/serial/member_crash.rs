//! A killed member restarts with its data, with and without a running operator.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, StoppedOperator, kubectl, plugin_warnings};
use serde_json::json;

use crate::TIMEOUT;

#[test]
#[ignore = "needs the lab's node: a process is killed there"]
fn a_killed_leader_returns_with_its_data_and_without_the_operator() -> Result<()> {
    let cluster = Cluster::start("killed", json!({}))?;
    let listed = cluster.etcdctl(&["member", "list"])?;
    let status = cluster.object()?["status"].clone();
    let leader = status["leader"].as_str().context("no leader")?;
    let ordinal = (0..3).find(|ordinal| cluster.member(*ordinal) == leader);
    let ordinal = ordinal.with_context(|| format!("{leader} leads"))?;

    let writer = cluster.write()?;
    let stopped_operator = StoppedOperator::stop()?;
    cluster.kill_process(ordinal)?;
    // The next pod of the member also uses the data.
    cluster.kill_pod(ordinal)?;
    // Other cases leave operators in other namespaces, so only a changed spec shows that this one is stopped.
    let patch = json!({ "spec": { "rollout": { "progressDeadlineSeconds": 900 } } }).to_string();
    kubectl(&[
        "patch",
        "metastorecluster/killed",
        "--type=merge",
        "--patch",
        &patch,
    ])?;
    let warnings = plugin_warnings(&["status", cluster.name()])?;
    ensure!(warnings.contains("no operator"), "warnings: {warnings}");
    drop(stopped_operator);
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish_after_a_kill()?;
    let after = cluster.etcdctl(&["member", "list"])?;
    ensure!(after == listed, "members were\n{listed}and are\n{after}");
    Ok(())
}
