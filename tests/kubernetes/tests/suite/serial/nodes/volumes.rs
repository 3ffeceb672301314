//! A volume is given up only on evidence, and a deadline counts only time in which its cause was observed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NodeWatch, Pool, Worker, find, get, interrupt_api_server, kubectl, wait_until,
};
use serde_json::{Value, json};

use super::{ZONES, start_apart, wait_for_message, wait_for_voters_on};
use crate::TIMEOUT;

fn set_delay(cluster: &Cluster, delay: Duration) -> Result<()> {
    cluster.change(&json!({ "storage": { "replaceAfterSeconds": delay.as_secs() } }))
}

fn start_in_class(name: &str, pool: &Pool, class: &str) -> Result<Cluster> {
    let storage = json!({ "size": "1Gi", "retention": "Delete", "className": class });
    let scheduling = pool.scheduling(json!({ "nodes": "Required" }));
    Cluster::start(
        name,
        json!({ "storage": storage, "scheduling": scheduling }),
    )
}

/// Returns the UID of a member's claim; null while there is none.
fn claim_uid(member: &str) -> Result<Value> {
    let claim = find(&format!("pvc/data-{member}"))?.unwrap_or_default();
    Ok(claim["metadata"]["uid"].clone())
}

/// Waits until the status and an event say when the volume of a member is deleted.
fn wait_for_announcement(cluster: &Cluster, member: &str) -> Result<()> {
    let time = wait_until("the time of a deletion", TIMEOUT, || {
        let volume = cluster.object()?["status"]["strandedVolumes"][0].clone();
        let is_of_member = volume["claim"] == format!("data-{member}");
        Ok(volume["deletionTime"]
            .as_str()
            .filter(|_| is_of_member)
            .map(str::to_owned))
    });
    let time = time.with_context(|| cluster.description())?;
    let time = time.replace('T', " ").replace('Z', " UTC");

    let events = kubectl(&[
        "events",
        &format!("--for=metastorecluster/{}", cluster.name()),
    ])?;
    let expected = format!("the claim data-{member} and its volume are deleted at {time}");
    ensure!(
        events.contains(&expected),
        "no event has {expected}: {events}"
    );
    Ok(())
}

#[test]
#[ignore = "needs the lab's workers"]
fn a_hand_made_volume_returns_with_its_node_and_is_given_up_only_for_a_free_one() -> Result<()> {
    const DELAY: Duration = Duration::from_secs(10);
    let _watch = NodeWatch::enable()?;
    let pool = Pool::new("stopped");
    let workers = pool.add_all(&ZONES)?;
    for worker in &workers {
        worker.add_hand_made_volume("hand-made")?;
    }
    let cluster = start_in_class("stopped", &pool, "hand-made")?;
    set_delay(&cluster, DELAY)?;
    let before = cluster.members()?;
    let member = cluster.member(cluster.follower()?);
    let worker = Worker::of_pod(&member)?;

    worker.deregister()?;
    let spare = pool.add("a")?;
    wait_until("a pending pod", TIMEOUT, || {
        let pod = find(&format!("pod/{member}"))?;
        Ok(pod.filter(|pod| pod["spec"]["nodeName"].is_null()))
    })?;
    sleep(2 * DELAY);
    wait_for_message(&cluster, "Degraded", "its hand-made volume is kept")?;
    worker.power_on()?;
    wait_for_voters_on(&cluster, &workers)?;
    ensure!(cluster.members()? == before, "a stop has cost a member");

    spare.add_hand_made_volume("hand-made")?;
    worker.drain()?;
    worker.delete()?;
    wait_for_voters_on(&cluster, &[spare])
}

#[test]
#[ignore = "needs the lab's workers"]
fn members_are_rebuilt_on_a_reinstalled_node_and_on_one_that_a_pending_pod_gets() -> Result<()> {
    let _watch = NodeWatch::enable()?;
    let pool = Pool::new("erased");
    let cluster = start_apart("erased", &pool)?;
    let before = cluster.members()?;
    let member = cluster.member(cluster.follower()?);
    let worker = Worker::of_pod(&member)?;

    worker.reinstall()?;
    let message = wait_for_message(&cluster, "Degraded", "does not exist")?;
    ensure!(message.contains("replace-member"), "{message}");
    set_delay(&cluster, Duration::from_secs(10))?;
    wait_for_announcement(&cluster, &member)?;
    wait_for_voters_on(&cluster, std::slice::from_ref(&worker))?;
    ensure!(
        cluster.members()?[&member] != before[&member],
        "the member has kept its ID"
    );

    // An autoscaler adds a node only for a pod that is not bound to a volume elsewhere.
    let former_claim = claim_uid(&member)?;
    worker.delete()?;
    wait_until("a pending pod with a new claim", TIMEOUT, || {
        let claim = claim_uid(&member)?;
        let pod = find(&format!("pod/{member}"))?.unwrap_or_default();
        let is_unschedulable = pod["status"]["conditions"][0]["reason"] == "Unschedulable";
        Ok((!claim.is_null() && claim != former_claim && is_unschedulable).then_some(()))
    })?;
    wait_for_voters_on(&cluster, &[pool.add("a")?])
}

#[test]
#[ignore = "needs the lab's workers"]
fn the_delay_counts_neither_a_power_cut_nor_an_earlier_problem() -> Result<()> {
    const DELAY: Duration = Duration::from_secs(60);
    /// Longer than the other members need to become stable.
    const LATE_BOOT: Duration = Duration::from_secs(20);
    let _watch = NodeWatch::enable()?;
    let pool = Pool::new("delayed");
    let workers = pool.add_all(&ZONES)?;
    let cluster = start_in_class("delayed", &pool, "lab-fixed")?;
    let before = cluster.members()?;
    let member = cluster.member(0);
    let late = Worker::of_pod(&member)?;
    set_delay(&cluster, DELAY)?;
    // The class cannot expand, so `UpToDate` is false from now on.
    cluster.change(&json!({ "storage": { "size": "2Gi" } }))?;
    cluster.wait_for_reason("UpToDate", "VolumeFixed", TIMEOUT)?;

    workers.iter().try_for_each(Worker::power_off)?;
    let spare = pool.add("a")?;
    late.wait_until_not_ready()?;
    sleep(DELAY);
    for worker in workers.iter().filter(|worker| **worker != late) {
        worker.power_on()?;
    }
    wait_for_announcement(&cluster, &member)?;
    sleep(LATE_BOOT);
    late.power_on()?;
    cluster.wait_for("condition=FaultTolerant", TIMEOUT)?;
    ensure!(
        cluster.members()? == before,
        "a late boot has cost a member"
    );

    let claim = claim_uid(&member)?;
    let cordoned = Instant::now();
    late.cordon()?;
    cluster.change(&json!({ "pod": { "labels": { "changed": "yes" } } }))?;
    wait_for_announcement(&cluster, &member)?;
    wait_until("another claim", TIMEOUT, || {
        Ok((claim_uid(&member)? != claim).then_some(()))
    })?;
    ensure!(
        cordoned.elapsed() >= DELAY,
        "deleted after {:?}",
        cordoned.elapsed()
    );
    cluster.change(&json!({ "storage": { "size": "1Gi" } }))?;
    wait_for_voters_on(&cluster, &[spare])
}

#[test]
#[ignore = "needs the lab's API server"]
fn an_outage_of_the_api_server_reverts_no_change() -> Result<()> {
    const DEADLINE: Duration = Duration::from_secs(60);
    let rollout = json!({ "progressDeadlineSeconds": DEADLINE.as_secs() });
    let cluster = Cluster::start("unseen", json!({ "rollout": rollout }))?;
    let changed_pods = || kubectl(&["get", "pods", "--selector=outage=yes", "--output=name"]);

    // The new pod is not ready until the operator has returned, as if the kubelet reported late.
    let gate = json!({ "spec": { "readinessGates": [{ "conditionType": "example.com/open" }] } });
    cluster.change(&json!({ "pod": { "labels": { "outage": "yes" }, "template": gate } }))?;
    wait_until("the first new pod", TIMEOUT, || {
        Ok(changed_pods()?.lines().next().map(drop))
    })?;
    interrupt_api_server(DEADLINE)?;
    cluster.change(&json!({ "storage": { "replaceAfterSeconds": 900 } }))?;

    let result = wait_until("three ready pods with the change", TIMEOUT, || {
        let status = cluster.object()?["status"].take();
        ensure!(
            status["rollout"]["failed"].is_null(),
            "{}",
            status["rollout"]
        );
        for pod in changed_pods()?.lines() {
            open_gate(pod)?;
        }
        Ok((status["updatedMembers"] == 3 && status["ready"] == "3/3").then_some(()))
    });
    result.with_context(|| cluster.description())?;
    // This operator may not read nodes.
    wait_for_message(&cluster, "UpToDate", "set `watchNodes`").map(drop)
}

fn open_gate(pod: &str) -> Result<()> {
    let condition = json!({ "type": "example.com/open", "status": "True" });
    let conditions = get(pod)?["status"]["conditions"].take();
    if conditions
        .to_string()
        .contains("\"type\":\"example.com/open\"")
    {
        return Ok(());
    }
    let patch = json!({ "status": { "conditions": [condition] } }).to_string();
    kubectl(&["patch", pod, "--subresource=status", "--patch", &patch]).map(drop)
}
