//! A change of the spec reaches one member after another. A hibernated cluster resumes with its data, also if members
//! keep their state in memory.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, wait_until, with_stable_leader};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// When a member's pod was created and became ready. Times in the same format can be compared as strings.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    created: String,
    ready: String,
    member: String,
}

impl Run {
    /// Returns `None` while the pod is not ready.
    fn of(pod: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let mut conditions = pod["status"]["conditions"].as_array()?.iter();
        let ready = conditions
            .find(|condition| condition["type"] == "Ready" && condition["status"] == "True")?;
        Some(Self {
            created: text(&pod["metadata"]["creationTimestamp"])?,
            ready: text(&ready["lastTransitionTime"])?,
            member: text(&pod["metadata"]["name"])?,
        })
    }
}

/// Changes the spec, and returns the next run of each member, ordered by the creation of their pods. It follows the rollout,
/// because a pod shows only when it last became ready, which it does again after a long election.
fn roll_out(cluster: &Cluster, spec: &Value) -> Result<Vec<Run>> {
    let former = cluster.pods()?;
    cluster.change(spec)?;
    let selector = format!("--selector=metastore.io/cluster={}", cluster.name());
    let mut runs = BTreeMap::new();
    wait_until("a restart of all members", 2 * TIMEOUT, || {
        let pods: Value =
            serde_json::from_str(&kubectl(&["get", "pods", &selector, "--output=json"])?)?;
        let pods = pods["items"].as_array().into_iter().flatten();
        let new = pods.filter(|pod| former.values().all(|uid| pod["metadata"]["uid"] != *uid));
        for run in new.filter_map(Run::of) {
            runs.entry(run.member.clone()).or_insert(run);
        }
        Ok((runs.len() == 3).then_some(()))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let mut runs: Vec<_> = runs.into_values().collect();
    runs.sort_unstable();
    Ok(runs)
}

#[test]
fn a_change_restarts_one_member_after_another_and_the_leader_last() -> Result<()> {
    let cluster = Cluster::start("updated", json!({}))?;
    let members = cluster.members()?;

    let writer = cluster.write()?;
    let mut limit = 255;
    // Further attempts do not let a fixed order pass: the member that has restarted last is not the next leader.
    with_stable_leader("the leader was not the last to restart", || {
        limit += 1;
        let leader = cluster.wait_for_leader()?;
        let spec = json!({ "extraArgs": { "max-txn-ops": limit.to_string() } });
        let runs = roll_out(&cluster, &spec)?;
        eprintln!("{leader} led before {runs:?}");
        ensure!(
            runs.windows(2).all(|pair| pair[0].ready <= pair[1].created),
            "two were away at the same time: {runs:?}"
        );
        Ok(runs[2].member == leader)
    })?;
    writer.finish()?;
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
