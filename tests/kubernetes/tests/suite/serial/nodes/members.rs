//! Members leave their nodes while the others have a quorum.

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NodeWatch, Pool, Worker, has_time_limits, kubectl, plugin, wait_until,
};
use serde_json::json;

use super::{ZONES, start_apart, wait_for_message, wait_for_voters_on};
use crate::TIMEOUT;

/// Maximum time on an idle machine until the status names a node that Kubernetes reports as not ready.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

fn allow_replacements(cluster: &Cluster) -> Result<()> {
    cluster.change(&json!({ "storage": { "replaceAfterSeconds": 10 } }))
}

fn wait_until_named(cluster: &Cluster, worker: &Worker) -> Result<()> {
    worker.wait_until_not_ready()?;
    let known = Instant::now();
    wait_for_message(
        cluster,
        "Degraded",
        &format!("the node {} of", worker.name()),
    )?;
    let delay = known.elapsed();
    writeln!(std::io::stderr(), "measured: node named after {delay:.1?}")?;
    ensure!(
        delay < REPORT_TIMEOUT || !has_time_limits(),
        "named after {delay:?}"
    );
    Ok(())
}

/// Waits until the status advises to replace a member, and runs that command.
fn follow_advice(cluster: &Cluster) -> Result<()> {
    let message = wait_for_message(cluster, "Degraded", "`kubectl metastore replace-member")?;
    let command = message
        .split('`')
        .find_map(|part| part.strip_prefix("kubectl metastore "));
    // `plugin` adds the namespace.
    let command = command.context("no command")?.replace(" -n e2e", "") + " --no-wait";
    plugin(&command.split(' ').collect::<Vec<_>>()).map(drop)
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_dead_leader_returns_with_its_node_and_a_drained_member_is_rebuilt() -> Result<()> {
    let (_watch, pool) = (NodeWatch::enable()?, Pool::new("rebooted"));
    let cluster = start_apart("rebooted", &pool)?;
    let (before, writer) = (cluster.members()?, cluster.write()?);
    let leader = cluster.wait_for_leader()?;
    let worker = Worker::of_pod(&leader)?;

    worker.power_off()?;
    let spare = pool.add("a")?;
    wait_until_named(&cluster, &worker)?;
    worker.power_on()?;
    wait_for_voters_on(&cluster, std::slice::from_ref(&worker))?;
    ensure!(cluster.members()? == before, "a reboot has cost a member");

    worker.drain()?;
    wait_for_message(
        &cluster,
        "Degraded",
        &format!("on the node {}, which is cordoned", worker.name()),
    )?;
    ensure!(
        cluster.members()? == before,
        "a volume was given up without the field"
    );
    allow_replacements(&cluster)?;
    wait_for_voters_on(&cluster, &[spare])?;
    let mut replaced = cluster.members()?;
    replaced.retain(|name, id| before[name] != *id);
    ensure!(replaced.keys().eq([&leader]), "replaced: {replaced:?}");
    writer.finish_after_a_kill()
}

#[test]
#[ignore = "needs the lab's workers"]
fn all_nodes_of_a_pool_are_replaced_without_a_failed_write() -> Result<()> {
    let (_watch, pool) = (NodeWatch::enable()?, Pool::new("renewed"));
    let cluster = start_apart("renewed", &pool)?;
    allow_replacements(&cluster)?;
    let leader = cluster.wait_for_leader()?;
    let mut members: Vec<_> = cluster.members()?.into_keys().collect();
    members.sort_by_key(|member| *member != leader);
    let former: Vec<_> = members
        .iter()
        .map(|member| Worker::of_pod(member))
        .collect::<Result<_>>()?;
    let new = pool.add_all(&ZONES)?;

    let writer = cluster.write()?;
    former[0].cordon()?;
    wait_until("a leader on another node", TIMEOUT, || {
        Ok((cluster.wait_for_leader()? != leader).then_some(()))
    })?;
    // Only the disruption budget holds the next drain back.
    for worker in &former {
        worker.drain()?;
        worker.delete()?;
    }
    wait_for_voters_on(&cluster, &new)?;
    writer.finish_without_failure(&cluster)?;
    cluster.wait_for("condition=FaultTolerant", TIMEOUT)?;
    let events = kubectl(&["events", "--for=metastorecluster/renewed"])?;
    ensure!(
        events.contains(&format!("starting {leader} as a new member")),
        "{events}"
    );
    Ok(())
}

#[test]
#[ignore = "needs the lab's workers"]
fn members_of_a_deleted_and_of_a_cut_off_node_are_rebuilt() -> Result<()> {
    let (_watch, pool) = (NodeWatch::enable()?, Pool::new("bereft"));
    let cluster = start_apart("bereft", &pool)?;
    let writer = cluster.write()?;
    Worker::of_pod(&cluster.member(0))?.delete()?;
    wait_for_voters_on(&cluster, &[pool.add("a")?])?;

    allow_replacements(&cluster)?;
    let isolated = Worker::of_pod(&cluster.wait_for_leader()?)?;
    isolated.cut_off()?;
    wait_for_message(&cluster, "Degraded", "no other node can run it")?;
    wait_for_voters_on(&cluster, &[pool.add("b")?])?;
    // The removed member still runs there.
    let members = cluster.members()?;
    isolated.reconnect()?;
    kubectl(&[
        "wait",
        "node",
        isolated.name(),
        "--for=condition=Ready",
        "--timeout=120s",
    ])?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    writer.finish_after_a_kill()
}

#[test]
#[ignore = "needs the lab's workers"]
fn members_on_one_node_are_reported_and_move_apart() -> Result<()> {
    let (_watch, pool) = (NodeWatch::enable()?, Pool::new("crowded"));
    let first = pool.add("a")?;
    let cluster = Cluster::start(
        "crowded",
        json!({ "scheduling": pool.scheduling(json!({})) }),
    )?;
    let message = cluster.wait_for_reason("FaultTolerant", "SharedNode", TIMEOUT)?;
    ensure!(message.contains(first.name()), "{message}");

    let (pods, writer) = (cluster.pods()?, cluster.write()?);
    cluster.change(&json!({ "scheduling": { "nodes": "Required" } }))?;
    wait_for_message(&cluster, "Progressing", "no other node can run it")?;
    let task = cluster.run_task(
        "nowhere",
        &json!({ "replaceMember": { "ordinal": 1 } }),
        TIMEOUT,
    )?;
    ensure!(
        !task.succeeded && task.message.contains("no node could run"),
        "{}",
        task.message
    );
    let workers = [first, pool.add("b")?, pool.add("c")?];
    wait_for_message(&cluster, "Progressing", "replace-member")?;
    ensure!(
        cluster.pods()? == pods,
        "a member was stopped without the field"
    );

    allow_replacements(&cluster)?;
    wait_for_voters_on(&cluster, &workers)?;
    cluster.wait_for("condition=FaultTolerant", TIMEOUT)?;
    writer.finish()
}

#[test]
#[ignore = "needs the lab's workers"]
fn without_the_permission_the_commands_in_the_status_help() -> Result<()> {
    let pool = Pool::new("advised");
    let cluster = start_apart("advised", &pool)?;
    let writer = cluster.write()?;
    Worker::of_pod(&cluster.member(0))?.drain()?;
    let spare = pool.add("a")?;
    follow_advice(&cluster)?;
    wait_for_voters_on(&cluster, &[spare])?;

    let dead = Worker::of_pod(&cluster.member(1))?;
    dead.power_off()?;
    let spare = pool.add("b")?;
    wait_until_named(&cluster, &dead)?;
    follow_advice(&cluster)?;
    wait_for_voters_on(&cluster, &[spare])?;
    writer.finish_after_a_kill()
}
