//! A task is executed once, and an impossible one is rejected with a reason.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Runs a task that must succeed.
fn succeed(cluster: &Cluster, name: &str, request: &Value) -> Result<()> {
    let result = cluster.run_task(name, request, 2 * TIMEOUT)?;
    ensure!(result.succeeded, "{name}: {}", result.message);
    Ok(())
}

/// Deletes a finished task and creates it again, as a GitOps tool does. It must not run.
fn apply_again(cluster: &Cluster, name: &str, request: &Value) -> Result<()> {
    let task = format!("metastoretask/{}-{name}", cluster.name());
    kubectl(&["delete", &task])?;
    cluster.create_task(name, request)?;
    wait_until(&format!("the end of the second {task}"), TIMEOUT, || {
        let status = get(&task)?["status"].clone();
        ensure!(status["startedAt"].is_null(), "{task} runs twice: {status}");
        let reason = &status["conditions"][0]["reason"];
        Ok((reason == "AlreadyRun").then_some(()))
    })
}

#[test]
fn each_task_is_executed_once() -> Result<()> {
    let cluster = Cluster::start("tasked", json!({}))?;
    let before = cluster.members()?;
    let writer = cluster.write()?;

    let next = cluster.follower()?;
    succeed(
        &cluster,
        "lead",
        &json!({ "moveLeader": { "ordinal": next } }),
    )?;
    wait_until("the new leader", TIMEOUT, || {
        let leader = &cluster.object()?["status"]["leader"];
        Ok((*leader == cluster.member(next).as_str()).then_some(()))
    })?;

    for value in ["one", "two", "three"] {
        cluster.etcdctl(&["put", "count", value])?;
    }
    succeed(
        &cluster,
        "compact",
        &json!({ "compact": { "keepRevisions": 0 } }),
    )?;
    let compacted_read = cluster.etcdctl(&["get", "count", "--rev=2"]);
    let error = compacted_read
        .err()
        .context("the past is still there")?
        .to_string();
    ensure!(error.contains("compacted"), "{error}");

    succeed(&cluster, "defragment", &json!({ "defragment": {} }))?;
    apply_again(&cluster, "defragment", &json!({ "defragment": {} }))?;

    succeed(
        &cluster,
        "replace",
        &json!({ "replaceMember": { "ordinal": next } }),
    )?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    let after = cluster.members()?;
    let replaced = before
        .iter()
        .filter(|(name, id)| after.get(*name) != Some(*id));
    let replaced: Vec<_> = replaced.map(|(name, _)| name.clone()).collect();
    ensure!(replaced == [cluster.member(next)], "replaced: {replaced:?}");

    let no_such_member = json!({ "replaceMember": { "ordinal": 7 } });
    let result = cluster.run_task("no-such-member", &no_such_member, TIMEOUT)?;
    ensure!(
        !result.succeeded,
        "no member was replaced: {}",
        result.message
    );
    ensure!(
        result.message.contains("is no member"),
        "{}",
        result.message
    );
    Ok(())
}
