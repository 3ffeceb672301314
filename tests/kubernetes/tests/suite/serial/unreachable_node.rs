//! Members continue to run while their node is unreachable, and are not replaced until the node is confirmed as off.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, PausedKubelet, kubectl, wait_until};
use serde_json::json;

use crate::TIMEOUT;

/// Time in which the operator must not replace members, after the node is considered lost.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(15);

/// Checks that the status reports that the Service leads to no member, although they have a quorum.
fn expect_no_endpoint(cluster: &Cluster) -> Result<()> {
    let slices = format!("--selector=kubernetes.io/service-name={}", cluster.name());
    let output = "--output=jsonpath={.items[*].endpoints[*].conditions.ready}";
    wait_until("a Service without a ready endpoint", TIMEOUT, || {
        let ready = kubectl(&["get", "endpointslices", &slices, output])?;
        Ok((ready.trim() == "false false false").then_some(()))
    })?;

    let message = cluster.wait_for_reason("Available", "PodNotReady", TIMEOUT)?;
    ensure!(message.contains("is not ready"), "{message}");
    for condition in ["Available=False", "Ready=False", "Degraded=True"] {
        cluster.wait_for(&format!("condition={condition}"), TIMEOUT)?;
    }
    cluster.wait_for_reason("Progressing", "NodeDown", TIMEOUT)?;
    Ok(())
}

#[test]
#[ignore = "needs the lab's node: its kubelet hangs"]
fn a_kubelet_that_hangs_for_a_minute_causes_no_loss() -> Result<()> {
    let cluster = Cluster::start("unattended", json!({}))?;
    let (members, runs) = (cluster.members()?, cluster.runs(3)?);
    let writer = cluster.write()?;
    let paused = PausedKubelet::pause()?;
    let node = ["wait", "nodes", "--all", "--timeout=120s"];
    kubectl(&[&node[..], &["--for=condition=Ready=Unknown"]].concat())?;
    expect_no_endpoint(&cluster)?;
    sleep(OBSERVATION_PERIOD);
    drop(paused);
    kubectl(&[&node[..], &["--for=condition=Ready"]].concat())?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    cluster.wait_for("condition=Ready", TIMEOUT)?;
    writer.finish()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    ensure!(cluster.runs(3)? == runs, "pods were restarted for it");
    Ok(())
}

#[test]
#[ignore = "needs the lab's node: its kubelet hangs"]
fn a_pod_on_an_unreachable_node_is_removed_after_the_node_is_confirmed_as_off() -> Result<()> {
    let cluster = Cluster::start("released", json!({}))?;
    let (mut expected, pods) = (cluster.members()?, cluster.pods()?);
    // The operator does not have to transfer leadership before it removes the pod of a follower.
    let follower = cluster.follower()?;
    let name = cluster.member(follower);

    let writer = cluster.write()?;
    let paused = PausedKubelet::pause()?;
    kubectl(&["delete", "pod", &name, "--grace-period=1", "--wait=false"])?;
    let message = cluster.wait_for_reason("Progressing", "NodeUnreachable", TIMEOUT)?;
    ensure!(message.contains("fenced: true"), "{message}");
    let (remaining, members) = (cluster.pods()?, cluster.members()?);
    ensure!(remaining == pods, "{remaining:?} are left of {pods:?}");
    ensure!(members == expected, "{members:?} instead of {expected:?}");

    let request = json!({ "replaceMember": { "ordinal": follower, "fenced": true } });
    cluster.create_task("fenced", &request)?;
    wait_until(&format!("the end of {name}"), TIMEOUT, || {
        Ok((cluster.pods()?.get(&name) != pods.get(&name)).then_some(()))
    })?;
    drop(paused);
    let result = cluster.wait_for_task("fenced", 2 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    cluster.wait_until_settled(3, TIMEOUT)?;
    // The only node was unreachable, so clients could not connect for a while.
    writer.finish_after_an_outage()?;
    let members = cluster.members()?;
    let id = members.get(&name).context("it has no successor")?.clone();
    let former = expected.insert(name, id.clone());
    ensure!(former != Some(id), "the former member is back");
    ensure!(members == expected, "{members:?} instead of {expected:?}");
    Ok(())
}
