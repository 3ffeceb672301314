//! Members are added and removed one at a time, with short interruptions for clients.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, kubectl, wait_until, with_stable_leader};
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

    let failure = "a leader was removed before it had handed leadership over";
    with_stable_leader(failure, || {
        let five = cluster.members()?;
        ensure!(five.len() == 5, "{five:?}");

        // The leader is one of the removed members, and one of the remaining members has just restarted.
        cluster.kill_pod(1)?;
        transfer_leadership(&cluster, &five[&cluster.member(4)])?;
        cluster.scale(3)?;
        cluster.wait_until_settled(3, 2 * TIMEOUT)?;
        ensure!(cluster.members()? == three, "{:?}", cluster.members()?);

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

        // The operator publishes the event of a step before it takes the next one.
        let selector = "--field-selector=involvedObject.name=scaled,reason=ScalingIn";
        let actions = kubectl(&[
            "get",
            "events",
            selector,
            "--output=jsonpath={.items[*].action}",
        ])?;
        Ok(actions.contains("MoveLeader"))
    })?;
    writer.finish_after_a_kill()
}

/// Makes the member with this ID the leader. etcdctl fails during an election, and while the name of a restarted member
/// has its former address.
fn transfer_leadership(cluster: &Cluster, id: &str) -> Result<()> {
    wait_until("a transfer of leadership", TIMEOUT, || {
        let leader = format!("https://{}.scaled-peer:2379", cluster.wait_for_leader()?);
        let result = cluster.etcdctl_in_a_pod(&leader, &["move-leader", id]);
        Ok(result
            .inspect_err(|error| eprintln!("{error}"))
            .ok()
            .map(drop))
    })
}
