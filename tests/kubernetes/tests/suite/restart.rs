//! `kubectl rollout restart` and `kubectl metastore restart` restart each member once, while clients write.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, plugin, wait, wait_until};
use serde_json::json;

use crate::TIMEOUT;

#[test]
fn a_requested_restart_reaches_each_member_once() -> Result<()> {
    let cluster = Cluster::create("restarted", json!({}))?;
    let single = Cluster::create("restarted-alone", json!({ "replicas": 1 }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    single.wait_until_settled(1, TIMEOUT)?;
    let (before, single_before) = (cluster.pods()?, single.pods()?);
    let leader = cluster.object()?["status"]["leader"].clone();
    let writer = cluster.write()?;

    let set = format!("statefulset/{}", cluster.name());
    kubectl(&["rollout", "restart", &set])?;
    cluster.wait_for("jsonpath={.status.rollout.restart.request}", TIMEOUT)?;
    // The new StatefulSet lacks the annotation.
    kubectl(&["delete", &set, "--cascade=orphan"])?;
    wait(&set, "create", TIMEOUT)?;

    let output = plugin(&["restart", single.name()])?;
    ensure!(output.contains("all members have restarted"), "{output}");
    ensure!(single.pods()? != single_before, "{output}");

    wait_until("the end of the restart", TIMEOUT, || {
        let restart = &cluster.object()?["status"]["rollout"]["restart"];
        Ok(restart["pods"].is_null().then_some(()))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    let mut order = Vec::new();
    for (name, former) in &before {
        let metadata = get(&format!("pod/{name}"))?["metadata"].take();
        ensure!(metadata["uid"] != **former, "{name} has not restarted");
        order.push((metadata["creationTimestamp"].to_string(), name));
    }
    order.sort();
    ensure!(leader == **order[2].1, "{leader} was leader: {order:?}");
    Ok(())
}
