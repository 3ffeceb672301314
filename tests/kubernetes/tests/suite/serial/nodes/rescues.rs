//! Tasks rescue a cluster whose nodes are lost.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NodeWatch, Pool, Worker, get, kubectl, plugin, wait_until,
};
use serde_json::json;

use super::{ZONES, start_apart, wait_for_message, wait_for_voters_on};
use crate::TIMEOUT;

fn ensure_greeting(cluster: &Cluster) -> Result<()> {
    let greeting = cluster.read("greeting", TIMEOUT)?;
    ensure!(greeting == "hello\n", "the greeting is {greeting:?}");
    Ok(())
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_backup_is_restored_without_the_first_node_and_on_new_nodes() -> Result<()> {
    let (_watch, pool) = (NodeWatch::enable()?, Pool::new("rewound"));
    let cluster = start_apart("rewound", &pool)?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    cluster.back_up("rewound", &pool.shared_destination(&cluster)?)?;
    cluster.etcdctl(&["put", "greeting", "goodbye"])?;
    let uid = &cluster.object()?["metadata"]["uid"];
    let restore = json!({ "restore": { "source": { "backupName": "rewound" }, "confirm": uid } });
    let node_of = |ordinal| Worker::of_pod(&cluster.member(ordinal));
    let (pods, others) = (cluster.pods()?, [node_of(1)?, node_of(2)?]);

    node_of(0)?.delete()?;
    cluster.create_task("first", &restore)?;
    wait_until("a task that waits for a node", 2 * TIMEOUT, || {
        let task = get("metastoretask/rewound-first")?;
        let message = task["status"]["conditions"][0]["message"].as_str();
        let waits = message.is_some_and(|message| message.contains("has not mounted its volume"));
        Ok(waits.then_some(()))
    })?;
    let remaining = cluster.pods()?;
    for member in [1, 2].map(|ordinal| cluster.member(ordinal)) {
        let is_same = remaining.get(&member) == pods.get(&member);
        ensure!(is_same, "{member} was stopped");
    }
    cluster.read("greeting", TIMEOUT)?;
    let workers = [&others[..], &[pool.add("a")?]].concat();
    let result = cluster.wait_for_task("first", 2 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    wait_for_voters_on(&cluster, &workers)?;
    ensure_greeting(&cluster)?;

    for worker in workers {
        worker.delete()?;
    }
    let workers = pool.add_all(&ZONES)?;
    let result = cluster.run_task("all", &restore, 2 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    wait_for_voters_on(&cluster, &workers)?;
    ensure_greeting(&cluster)
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_cluster_is_recovered_in_the_remaining_one_of_two_zones() -> Result<()> {
    let pool = Pool::new("halved");
    pool.add_all(&ZONES[..2])?;
    let scheduling = pool.scheduling(json!({ "zones": "Required" }));
    let cluster = Cluster::start("halved", json!({ "replicas": 2, "scheduling": scheduling }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    // The survivor is not the first pod that its StatefulSet creates.
    let (lost, remaining) = (Worker::of_pod("halved-0")?, Worker::of_pod("halved-1")?);
    remaining.cordon()?;
    cluster.scale(3)?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    remaining.uncordon()?;
    let label = "--output=jsonpath={.metadata.labels.topology\\.kubernetes\\.io/zone}";
    let zone = kubectl(&["get", "node", lost.name(), label])?;

    lost.power_off()?;
    let message = wait_for_message(&cluster, "QuorumLost", "`kubectl taint")?;
    // The commands are in backticks. The pods cannot terminate before the last one.
    for command in message.split('`').skip(1).step_by(2) {
        kubectl(&Vec::from_iter(command.split(' ').skip(1)))?;
    }
    wait_for_message(&cluster, "QuorumLost", "recoverQuorum: {survivor: 1,")?;
    plugin(&["recover", "halved", "halved-1"])?;
    let uid = &cluster.object()?["metadata"]["uid"];
    let recover = json!({ "recoverQuorum": { "survivor": 1, "confirm": uid } });
    let result = cluster.run_task("recover", &recover, TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    ensure_greeting(&cluster)?;
    cluster.etcdctl(&["put", "farewell", "goodbye"])?;

    wait_for_voters_on(&cluster, &[remaining, pool.add(&zone)?])?;
    ensure_greeting(&cluster)
}
