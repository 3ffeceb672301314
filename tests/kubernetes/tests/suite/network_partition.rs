//! The operator does not change a cluster when two members cannot reach each other.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, NetworkPartition};
use serde_json::json;

use crate::TIMEOUT;

/// Long enough for elections, for failed readiness probes, and for a reconcile pass of the operator.
const PARTITION_DURATION: Duration = Duration::from_secs(30);

#[test]
#[ignore = "needs the lab's node: cuts pods from each other"]
fn a_disconnected_leader_and_follower_remain_members() -> Result<()> {
    let cluster = Cluster::start("cut", json!({}))?;
    let (members, runs) = (cluster.members()?, cluster.runs(3)?);
    let status = cluster.object()?["status"].clone();
    let leader = status["leader"].as_str().context("no leader")?;
    let follower = members.keys().find(|name| *name != leader);

    let writer = cluster.write()?;
    let partition = NetworkPartition::between(leader, follower.context("no follower")?)?;
    sleep(PARTITION_DURATION);
    ensure!(partition.dropped_packets()? > 0, "nothing was cut");
    drop(partition);
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish_after_a_kill()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    ensure!(cluster.runs(3)? == runs, "pods were restarted for it");
    Ok(())
}
