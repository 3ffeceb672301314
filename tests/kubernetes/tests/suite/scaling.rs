//! Members are added and removed one at a time, with short interruptions for clients.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, get};
use serde_json::json;

use crate::TIMEOUT;

#[test]
fn a_cluster_grows_and_shrinks_while_clients_write() -> Result<()> {
    let cluster = Cluster::start("scaled", json!({ "replicas": 1 }))?;
    let writer = cluster.write()?;
    cluster.scale(3)?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    let three = cluster.members()?;
    cluster.scale(5)?;
    cluster.wait_until_settled(5, 2 * TIMEOUT)?;
    let five = cluster.members()?;
    ensure!(five.len() == 5, "{five:?}");

    // The leader is one of the removed members, and one of the remaining members has just restarted. The case does not
    // wait in between, because an election could select another leader.
    let (last, restarted) = (cluster.member(4), cluster.member(1));
    let endpoints = cluster.object()?["status"]["endpoints"].clone();
    let endpoints = endpoints.as_str().context("no endpoints")?.split(',');
    let other_endpoints: Vec<_> = endpoints.filter(|url| !url.contains(&restarted)).collect();
    cluster.kill_pod(1)?;
    cluster.etcdctl_in_a_pod(&other_endpoints.join(","), &["move-leader", &five[&last]])?;
    cluster.scale(3)?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    ensure!(cluster.members()? == three, "{:?}", cluster.members()?);
    let events = get("events")?;
    let mut events = events["items"].as_array().into_iter().flatten();
    ensure!(
        events.any(|event| event["involvedObject"]["name"] == "scaled"
            && event["reason"] == "ScalingIn"
            && event["action"] == "MoveLeader"),
        "a leader was removed before it had handed leadership over"
    );

    // The volumes of the removed members still exist, but new members do not use their data.
    cluster.scale(5)?;
    cluster.wait_until_settled(5, 2 * TIMEOUT)?;
    let regrown = cluster.members()?;
    for ordinal in [3, 4] {
        let member = cluster.member(ordinal);
        ensure!(
            regrown.get(&member) != five.get(&member),
            "{member} has rejoined with its former ID"
        );
    }
    writer.finish_after_a_kill()
}
