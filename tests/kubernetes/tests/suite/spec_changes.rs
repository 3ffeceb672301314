//! A change of the spec reaches one member after another. A hibernated cluster resumes with its data, also if members
//! keep their state in memory.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, get};
use serde_json::json;

use crate::TIMEOUT;

/// When a member's pod was created and became ready. Times in the same format can be compared as strings.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    created: String,
    ready: String,
    member: String,
}

/// Returns the current run of each of three members, ordered by the creation of their pods.
fn runs(cluster: &Cluster) -> Result<Vec<Run>> {
    let mut runs = Vec::new();
    for ordinal in 0..3 {
        let member = cluster.member(ordinal);
        let pod = get(&format!("pod/{member}"))?;
        let conditions = pod["status"]["conditions"].as_array();
        let mut conditions = conditions.into_iter().flatten();
        let ready = conditions.find(|condition| condition["type"] == "Ready");
        let ready = ready.and_then(|ready| ready["lastTransitionTime"].as_str());
        let created = pod["metadata"]["creationTimestamp"].as_str();
        let (created, ready) = created.zip(ready).context("a pod without a beginning")?;
        runs.push(Run {
            created: created.to_owned(),
            ready: ready.to_owned(),
            member,
        });
    }
    runs.sort_unstable();
    Ok(runs)
}

#[test]
fn a_change_restarts_one_member_after_another_and_the_leader_last() -> Result<()> {
    let cluster = Cluster::start("updated", json!({}))?;
    let (members, before) = (cluster.members()?, runs(&cluster)?);

    let writer = cluster.write()?;
    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    // An election can select another leader until then.
    cluster.wait_for("jsonpath={.status.updatedMembers}=2", TIMEOUT)?;
    let status = cluster.object()?["status"].clone();
    let leader = status["leader"].as_str().context("no leader")?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;

    let after = runs(&cluster)?;
    ensure!(
        before[2].created < after[0].created,
        "not all were restarted: {before:?}, and then {after:?}"
    );
    ensure!(
        after
            .windows(2)
            .all(|pair| pair[0].ready <= pair[1].created),
        "two were away at the same time: {after:?}"
    );
    ensure!(
        after[2].member == leader,
        "{leader} led, and was not the last: {after:?}"
    );
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    Ok(())
}

#[test]
fn a_cluster_in_memory_keeps_its_data_after_a_change_and_after_hibernation() -> Result<()> {
    let cluster = Cluster::start("asleep", json!({ "engine": "Memory" }))?;
    let (members, pods) = (cluster.members()?, cluster.pods()?);
    let flags = &get(&format!("pod/{}", cluster.member(0)))?["spec"]["containers"][0]["args"];
    let mut flags = flags.as_array().into_iter().flatten();
    ensure!(
        flags.any(|flag| flag == "--storage-engine=memory"),
        "members keep their state elsewhere"
    );

    let writer = cluster.write()?;
    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    let now = cluster.pods()?;
    ensure!(
        pods.iter().all(|(name, uid)| now.get(name) != Some(uid)),
        "not all were restarted: {pods:?}, and then {now:?}"
    );

    // A member that restarts alone could get the data from the others. After a hibernation no member has them in
    // memory.
    let (before, revision) = (cluster.content()?, cluster.revision()?);
    cluster.change(&json!({ "hibernated": true }))?;
    cluster.wait_for("jsonpath={.status.replicas}=0", TIMEOUT)?;
    cluster.change(&json!({ "hibernated": false }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let after = cluster.content()?;
    ensure!(
        after == before,
        "other data: {} lines, and before the sleep {}",
        after.lines().count(),
        before.lines().count()
    );
    ensure!(
        cluster.revision()? == revision,
        "revision {revision} was lost"
    );
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    Ok(())
}
