//! A change with which the first member fails is reverted before it reaches the others. Other changes reach all
//! members.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, apply, kubectl, next_version, seed, wait, wait_until};
use serde_json::json;

use crate::TIMEOUT;

/// Changes to an image with which members fail, checks that the operator reverts the change, and restores the spec.
fn check_rollback(name: &str, image: &str) -> Result<()> {
    let cluster = Cluster::create(
        name,
        json!({ "rollout": { "progressDeadlineSeconds": 30 } }),
    )?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let before = cluster.pods()?;
    let writer = cluster.write()?;
    cluster.change(&json!({ "image": image }))?;
    let message = cluster.wait_for_reason("Progressing", "RolloutFailed", TIMEOUT)?;
    cluster.wait_for("condition=Progressing=false", TIMEOUT)?;
    cluster.wait_for("condition=Degraded", TIMEOUT)?;

    let after = cluster.pods()?;
    let restarted: Vec<_> = after
        .iter()
        .filter(|(name, uid)| before.get(*name) != Some(*uid))
        .map(|(name, _)| name)
        .collect();
    ensure!(
        matches!(restarted[..], [name] if message.contains(name.as_str())),
        "{restarted:?} were restarted, and the message is: {message}"
    );
    cluster.change(&json!({ "image": null }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    ensure!(cluster.pods()? == after, "pods were restarted for nothing");
    Ok(())
}

#[test]
fn a_change_with_which_a_member_never_gets_ready_is_reverted() -> Result<()> {
    check_rollback("never-ready", "lab/never-ready:1")
}

#[test]
fn a_change_with_which_a_member_crashes_later_is_reverted() -> Result<()> {
    check_rollback("crashing", "lab/crashing:1")
}

#[test]
fn a_change_with_which_the_only_pod_exceeds_a_quota_is_reverted() -> Result<()> {
    let name = "over-quota";
    let metadata = json!({ "name": name });
    apply(&json!({
        "apiVersion": "scheduling.k8s.io/v1",
        "kind": "PriorityClass",
        "metadata": metadata,
        "value": 0,
    }))?;
    // The pods of other cases do not have this class.
    let scope = json!({ "scopeName": "PriorityClass", "operator": "In", "values": [name] });
    let spec = json!({ "hard": { "pods": "0" }, "scopeSelector": { "matchExpressions": [scope] } });
    apply(
        &json!({ "apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": spec }),
    )?;
    let quota = format!("resourcequota/{name}");
    wait(&quota, "jsonpath={.status.hard.pods}=0", TIMEOUT)?;

    let cluster = Cluster::start(name, json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    cluster.change(&json!({ "scheduling": { "priorityClassName": name } }))?;
    let message = cluster.wait_for_reason("Progressing", "RolloutFailed", TIMEOUT)?;
    ensure!(message.contains("exceeded quota"), "{message}");
    let read = cluster.read("greeting", TIMEOUT)?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");

    cluster.change(&json!({ "scheduling": { "priorityClassName": null } }))?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    kubectl(&["delete", &quota, &format!("priorityclass/{name}")]).map(drop)
}

#[test]
fn members_move_to_the_next_minor_version_while_clients_write() -> Result<()> {
    let cluster = Cluster::start("upgraded", json!({}))?;
    let members = cluster.members()?;
    let writer = cluster.write()?;
    let next = next_version()?;
    cluster.change(&json!({ "version": next }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    let version = &cluster.object()?["status"]["version"];
    ensure!(*version == next.as_str(), "the status has {version}");
    for member in members.keys() {
        let logs = kubectl(&["logs", member, "--container=metastore"])?;
        let version_line = logs.lines().find(|line| line.contains("metastore-version"));
        let version_line =
            version_line.with_context(|| format!("{member} does not tell its version"))?;
        ensure!(
            version_line.contains(&next),
            "{member} runs another one: {version_line}"
        );
    }
    Ok(())
}

#[test]
fn a_supervised_rollout_updates_the_leader_after_approval() -> Result<()> {
    let cluster = Cluster::start("supervised", json!({ "rollout": { "supervised": true } }))?;
    let before = cluster.pods()?;
    let writer = cluster.write()?;
    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    let message = cluster.wait_for_reason("Progressing", "WaitingForProceed", TIMEOUT)?;
    // An election can select another leader until then.
    let status = cluster.object()?["status"].clone();
    let leader = status["leader"].as_str().context("no leader")?;
    let pods = cluster.pods()?;
    let unchanged: Vec<_> = pods
        .iter()
        .filter(|pod| before.get(pod.0) == Some(pod.1))
        .collect();
    ensure!(
        matches!(unchanged[..], [(name, _)] if name == leader),
        "{leader} led, and {unchanged:?} have not changed"
    );

    // The command in the message.
    let command = message.split('`').nth(1).context("no command is named")?;
    let arguments: Vec<_> = command.split_whitespace().collect();
    ensure!(arguments.first() == Some(&"kubectl"), "{command}");
    kubectl(&arguments[1..])?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    ensure!(
        cluster.pods()?.get(leader) != before.get(leader),
        "{leader} was not restarted"
    );
    Ok(())
}

#[test]
fn a_pod_that_dies_while_another_one_restarts_for_a_change_returns() -> Result<()> {
    let cluster = Cluster::start("disturbed", json!({}))?;
    let members = cluster.members()?;
    let seed = seed()?;
    let writer = cluster.write()?;
    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    // The first, the second or the last of three restarts, and one of the two others.
    let changed = format!("jsonpath={{.status.updatedMembers}}={}", seed % 3);
    cluster.wait_for(&changed, TIMEOUT)?;
    let restarted = wait_until("a restart", TIMEOUT, || cluster.find_unready_member(3))?;
    cluster.kill_pod((restarted + 1 + u32::from(seed % 6 >= 3)) % 3)?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    // Two members are unavailable at the same time, so there is no quorum.
    writer.finish_after_an_outage()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    Ok(())
}
