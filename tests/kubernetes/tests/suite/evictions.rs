//! Draining nodes evicts pods, but only as many members as the cluster tolerates.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, wait, wait_until};
use serde_json::json;

use crate::TIMEOUT;

/// Waits until the disruption budget counts this number of ready members, and allows this number of evictions.
fn expect_budget(cluster: &Cluster, ready: u32, allowed: u32) -> Result<()> {
    let budget = format!("poddisruptionbudget/{}", cluster.name());
    for (field, count) in [("currentHealthy", ready), ("disruptionsAllowed", allowed)] {
        let condition = format!("jsonpath={{.status.{field}}}={count}");
        wait(&budget, &condition, TIMEOUT)
            .with_context(|| format!("{budget} is not {condition}"))?;
    }
    Ok(())
}

fn expect_rejection(cluster: &Cluster, ordinal: u32) -> Result<()> {
    let error = cluster.evict(ordinal).err();
    let error = error.with_context(|| format!("{} goes", cluster.member(ordinal)))?;
    // This is how kubectl prints the status code 429.
    let is_temporary = error.to_string().contains("TooManyRequests");
    ensure!(is_temporary, "{error}");
    Ok(())
}

/// Waits until the evicted pods are replaced and all members are ready.
fn wait_for_replacements(
    cluster: &Cluster,
    evicted: &[(String, String)],
    members: u32,
) -> Result<()> {
    wait_until("other pods", TIMEOUT, || {
        let pods = cluster.pods()?;
        let is_new = |(name, uid): &(String, String)| pods.get(name).is_some_and(|now| now != uid);
        Ok(evicted.iter().all(is_new).then_some(()))
    })?;
    cluster.wait_until_settled(members, TIMEOUT)
}

#[test]
fn a_drain_evicts_one_member_of_three_at_a_time() -> Result<()> {
    let cluster = Cluster::start("drained", json!({}))?;
    expect_budget(&cluster, 3, 1)?;
    let (members, pods) = (cluster.members()?, cluster.pods()?);
    let writer = cluster.write()?;
    cluster.evict(0)?;
    expect_rejection(&cluster, 1)?;
    // Draining a node repeats the eviction.
    wait_until("a second eviction", TIMEOUT, || Ok(cluster.evict(1).ok()))?;
    let evicted: Vec<_> = pods.into_iter().take(2).collect();
    wait_for_replacements(&cluster, &evicted, 3)?;
    writer.finish()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    Ok(())
}

#[test]
fn a_single_member_is_evicted_unless_the_spec_forbids_interruptions() -> Result<()> {
    let scheduling = json!({ "forbidInterruption": true });
    let spec = json!({ "replicas": 1, "scheduling": scheduling });
    let cluster = Cluster::create("single", spec)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let pods = cluster.pods()?;
    expect_budget(&cluster, 1, 0)?;
    expect_rejection(&cluster, 0)?;
    ensure!(cluster.pods()? == pods, "{:?}", cluster.pods()?);

    cluster.change(&json!({ "scheduling": { "forbidInterruption": false } }))?;
    expect_budget(&cluster, 1, 1)?;
    cluster.evict(0)?;
    let evicted: Vec<_> = pods.into_iter().collect();
    wait_for_replacements(&cluster, &evicted, 1)?;
    let read = cluster.read("greeting", TIMEOUT)?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");
    Ok(())
}

/// Creates a cluster whose members exit because of a flag, and waits until the status says so.
fn create_crashing(name: &str, members: u32) -> Result<Cluster> {
    let spec = json!({ "replicas": members, "extraArgs": { "no-such-flag": "1" } });
    let cluster = Cluster::create(name, spec)?;
    cluster.wait_for_reason("Progressing", "MemberCrashing", TIMEOUT)?;
    wait(
        &format!("pod/{}", cluster.member(0)),
        "jsonpath={.status.phase}=Running",
        TIMEOUT,
    )?;
    Ok(cluster)
}

#[test]
fn a_single_member_is_evicted_while_it_crashes() -> Result<()> {
    create_crashing("crashing-single", 1)?.evict(0)
}

#[test]
fn the_operator_restarts_failed_pods_that_no_drain_may_evict() -> Result<()> {
    let cluster = create_crashing("crashing-three", 3)?;
    expect_rejection(&cluster, 0)?;

    cluster.change(&json!({ "extraArgs": null }))?;
    cluster.wait_until_settled(3, TIMEOUT)
}
