//! A second fault during the replacement of a node pool lets no waiting drain through.

use std::thread;

use anyhow::{Result, anyhow, ensure};
use metastore_kubernetes_tests::{
    Cluster, NetworkPartition, NodeWatch, Pool, Worker, get, wait, wait_until,
};

use super::{ZONES, start_apart, wait_for_voters_on};
use crate::TIMEOUT;

/// Drains a node and deletes it, like the tool that replaces a pool.
fn retire(worker: &Worker) -> Result<()> {
    // `kubectl drain` has a timeout of its own, which a busy machine can exceed.
    wait_until(&format!("the drain of {worker:?}"), TIMEOUT, || {
        Ok(worker.drain().ok())
    })?;
    worker.delete()
}

/// Waits until a pod is unready, and checks that the API server then refuses to evict it.
fn expect_refusal_while_unready(cluster: &Cluster, ordinal: u32) -> Result<()> {
    let pod = format!("pod/{}", cluster.member(ordinal));
    wait(&pod, "condition=Ready=False", TIMEOUT)?;

    ensure!(cluster.evict(ordinal).is_err(), "{pod} was evicted");
    let state = get(&pod)?;
    let is_terminating = state["metadata"]["deletionTimestamp"].is_string();
    let is_running = state["status"]["phase"] == "Running";
    ensure!(is_running && !is_terminating, "a drain has taken {pod}");
    Ok(())
}

/// Replaces the three nodes of a cluster. After the first is gone, and before a new one exists, the
/// drains of the `waiting` ordinals begin, and `fault` interrupts the remaining two members.
fn replace_pool_despite(
    name: &str,
    waiting: &[u32],
    fault: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    let _watch = NodeWatch::enable()?;
    let pool = Pool::new(name);
    let cluster = start_apart(name, &pool)?;
    let writer = cluster.write()?;
    let worker_of = |ordinal: &u32| Worker::of_pod(&cluster.member(*ordinal));
    let drained: Vec<Worker> = waiting.iter().map(worker_of).collect::<Result<_>>()?;

    retire(&worker_of(&0)?)?;
    for worker in &drained {
        worker.cordon()?;
    }

    let new = thread::scope(|scope| {
        let drains: Vec<_> = drained
            .iter()
            .map(|worker| scope.spawn(|| retire(worker)))
            .collect();

        fault(&cluster)?;
        let new = pool.add_all(&ZONES[..=waiting.len()])?;
        for drain in drains {
            drain
                .join()
                .map_err(|_| anyhow!("a drain has panicked"))??;
        }
        anyhow::Ok(new)
    })?;

    wait_for_voters_on(&cluster, &new)?;
    writer.finish_after_an_outage()
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_reboot_of_the_third_node_lets_no_waiting_drain_through() -> Result<()> {
    replace_pool_despite("interrupted", &[1], |cluster| {
        let third = Worker::of_pod(&cluster.member(2))?;
        third.power_off()?;
        expect_refusal_while_unready(cluster, 1)?;
        third.power_on()
    })
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_failure_of_the_network_lets_neither_of_two_waiting_drains_through() -> Result<()> {
    replace_pool_despite("severed", &[1, 2], |cluster| {
        let _partition = NetworkPartition::between(&cluster.member(1), &cluster.member(2))?;
        expect_refusal_while_unready(cluster, 1)?;
        expect_refusal_while_unready(cluster, 2)
    })
}
