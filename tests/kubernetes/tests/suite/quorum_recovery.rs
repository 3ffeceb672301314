//! Most members are permanently lost: no write is acknowledged, and no new cluster is created, until the user selects
//! the remaining member.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, wait, wait_until};
use serde_json::json;

use crate::TIMEOUT;

const SURVIVOR: u32 = 2;
const LOST: [u32; 2] = [0, 1];
const BUMP: i64 = 5_000_000;

#[test]
fn a_cluster_is_recovered_from_the_selected_member() -> Result<()> {
    // With such a label, the pod of the recovery never becomes ready.
    let pod = json!({ "labels": { "team": "shop" } });
    let cluster = Cluster::start("ruined", json!({ "pod": pod }))?;
    let before = cluster.members()?;
    let available_since = wait_until_available()?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    // The two other members can acknowledge the write alone. Reading it from the survivor waits until that has it, too.
    let survivor = format!("https://{}.ruined-peer:2379", cluster.member(SURVIVOR));
    cluster.etcdctl_in_a_pod(&survivor, &["get", "greeting"])?;
    let revision = cluster.revision()?;

    cluster.delete_volumes(&LOST)?;
    for ordinal in LOST {
        cluster.wait_for_empty_volume(ordinal)?;
    }
    // The processes of deleted pods can outlast the start of the next pods, and keep the quorum until then.
    let pod = format!("pod/{}", cluster.member(SURVIVOR));
    wait(&pod, "condition=Ready=false", TIMEOUT)?;
    let writer = cluster.write()?;
    cluster.wait_for("condition=QuorumLost", TIMEOUT)?;
    expect_no_writes(&cluster, &survivor)?;

    let uid = cluster.object()?["metadata"]["uid"].clone();
    let request = |dry_run: bool| json!({ "recoverQuorum": { "survivor": SURVIVOR, "confirm": uid, "dryRun": dry_run, "revisionBump": BUMP } });
    let preview = cluster.run_task("ask", &request(true), TIMEOUT)?;
    ensure!(preview.succeeded, "{}", preview.message);
    let recovery = get("metastoretask/ruined-ask")?["status"]["recovery"].clone();
    ensure!(
        recovery["survivor"] == cluster.member(SURVIVOR) && recovery["revision"] == revision,
        "the last revision was {revision}, but the task reports {recovery}"
    );
    // Times in the same format can be compared as strings.
    let lost_at = recovery["quorumLostAt"].as_str();
    ensure!(
        lost_at.is_some_and(|lost_at| lost_at > available_since.as_str()),
        "the cluster had a quorum since {available_since}, but the task reports {recovery}"
    );
    for ordinal in LOST {
        ensure!(
            cluster.waits_on_empty_volume(ordinal)?,
            "{} has begun without being requested",
            cluster.member(ordinal)
        );
    }
    writer.finish_without_success()?;

    let recovered = cluster.run_task("recover", &request(false), 2 * TIMEOUT)?;
    ensure!(recovered.succeeded, "{}", recovered.message);
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    cluster.wait_for("condition=QuorumLost=false", TIMEOUT)?;
    let raised = cluster.revision()?;
    ensure!(
        (BUMP..2 * BUMP).contains(&(raised - revision))
            && !recovered.message.contains("not raised"),
        "revision {raised} follows {revision}: {}",
        recovered.message
    );
    let after = cluster.members()?;
    for ordinal in LOST {
        let member = cluster.member(ordinal);
        ensure!(
            after.contains_key(&member) && after.get(&member) != before.get(&member),
            "{member} is no new member: {after:?}"
        );
    }
    let read = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");
    cluster.etcdctl(&["put", "greeting", "again"]).map(drop)
}

/// Returns since when the cluster has been available. It is not during an election.
fn wait_until_available() -> Result<String> {
    let output = "--output=jsonpath={range .status.conditions[?(@.type=='Available')]}{.status} {.lastTransitionTime}{end}";
    wait_until("an available cluster", TIMEOUT, || {
        let condition = kubectl(&["get", "metastorecluster/ruined", output])?;
        Ok(condition.strip_prefix("True ").map(str::to_owned))
    })
}

/// Checks that the remaining member can create a snapshot, but accepts no writes.
fn expect_no_writes(cluster: &Cluster, survivor: &str) -> Result<()> {
    cluster.etcdctl_in_a_pod(survivor, &["snapshot", "save", "/tmp/left.db"])?;
    let put = ["put", "greeting", "lost", "--command-timeout=3s"];
    let error = cluster.etcdctl_in_a_pod(survivor, &put).err();
    let error = error.context("a write was acknowledged")?.to_string();
    let reasons = ["deadline exceeded", "timed out", "no leader"];
    ensure!(
        reasons.iter().any(|reason| error.contains(reason)),
        "{error}"
    );
    Ok(())
}
