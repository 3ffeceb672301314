//! The operator crashes before, within and after a step, and the next one resumes.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, Failpoints, claim, find, wait_until};
use serde_json::json;

use crate::TIMEOUT;

/// Steps for the creation, scaling and update of a cluster. A simulation interrupts all steps.
const COMMON_STEPS: [&str; 12] = [
    "Create",
    "Found",
    "Assign",
    "Remember",
    "Scale",
    "Adopt",
    "AddLearner",
    "Promote",
    "RemoveMember",
    "Retemplate",
    "MoveLeader",
    "Restart",
];
/// Steps that consist of several requests, between which the operator exits, too.
const MULTI_PART_STEPS: [&str; 4] = ["Discard", "LetGo", "Remember", "Revert"];

/// Lets the operator exit at every failpoint of these steps.
fn set_failpoints(steps: &[&str]) -> Result<Failpoints> {
    let mut names = Vec::new();
    for step in steps {
        names.push(format!("before-{step}"));
        if MULTI_PART_STEPS.contains(step) {
            names.push(format!("within-{step}"));
        }
        names.push(format!("after-{step}"));
    }
    Failpoints::set(names)
}

fn expect_all_reached(failpoints: &Failpoints) -> Result<()> {
    let remaining = failpoints.remaining()?;
    ensure!(
        remaining.is_empty(),
        "the operator has not ended at {remaining:?}"
    );
    Ok(())
}

#[test]
fn an_operator_that_crashes_around_its_steps_resumes_and_loses_no_write() -> Result<()> {
    let failpoints = set_failpoints(&COMMON_STEPS)?;
    let cluster = Cluster::create("interrupted", json!({}))?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    let initial_members = cluster.members()?;

    let writer = cluster.write()?;
    cluster.scale(4)?;
    cluster.wait_until_settled(4, 2 * TIMEOUT)?;
    cluster.scale(3)?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    writer.finish()?;

    ensure!(
        cluster.members()? == initial_members,
        "{:?}",
        cluster.members()?
    );
    expect_all_reached(&failpoints)
}

#[test]
fn an_operator_that_crashes_during_a_repair_resumes_and_loses_no_write() -> Result<()> {
    let failpoints = set_failpoints(&["Discard", "Revert"])?;
    let cluster = Cluster::start("repaired", json!({}))?;
    let writer = cluster.write()?;
    let request = json!({ "replaceMember": { "ordinal": 1 } });
    let result = cluster.run_task("replace", &request, 2 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    cluster.wait_until_settled(3, TIMEOUT)?;

    // No member runs with it.
    cluster.change(&json!({ "extraArgs": { "no-such-flag": "1" } }))?;
    cluster.wait_for_reason("Progressing", "RolloutFailed", TIMEOUT)?;
    cluster.change(&json!({ "extraArgs": null }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    expect_all_reached(&failpoints)
}

#[test]
fn an_operator_that_crashes_during_an_in_place_restore_resumes() -> Result<()> {
    claim("exchanges")?;
    let failpoints = set_failpoints(&["Try", "Prepare", "Exchange", "Renew"])?;
    let cluster = Cluster::start("exchanged", json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let destination = json!({ "claim": { "name": "exchanges", "path": "exchanged" } });
    cluster.back_up("sunday", &destination)?;
    cluster.etcdctl(&["del", "greeting"])?;

    let uid = cluster.object()?["metadata"]["uid"].clone();
    let source = json!({ "backupName": "sunday" });
    let request = json!({ "restore": { "source": source, "confirm": uid } });
    let result = cluster.run_task("restore", &request, 3 * TIMEOUT)?;
    ensure!(result.succeeded, "{}", result.message);
    cluster.wait_until_settled(1, TIMEOUT)?;
    let greeting = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(greeting == "hello\n", "greeting is {greeting:?}");
    expect_all_reached(&failpoints)
}

#[test]
#[ignore = "needs the lab's storage: its volumes can grow"]
fn an_operator_that_crashes_while_it_recreates_a_statefulset_resumes() -> Result<()> {
    let failpoints = set_failpoints(&["Expand", "LetGo"])?;
    let cluster = Cluster::start("regrown", json!({ "replicas": 1 }))?;
    let runs = cluster.runs(1)?;
    cluster.change(&json!({ "storage": { "size": "2Gi" } }))?;
    let set = format!("statefulset/{}", cluster.name());
    wait_until(&format!("a {set} with larger claims"), TIMEOUT, || {
        // The StatefulSet does not exist for a moment.
        let set = find(&set)?.unwrap_or_default();
        let claim = &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"];
        Ok((claim["requests"]["storage"] == "2Gi").then_some(()))
    })?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    ensure!(cluster.runs(1)? == runs, "pods were restarted for it");
    expect_all_reached(&failpoints)
}
