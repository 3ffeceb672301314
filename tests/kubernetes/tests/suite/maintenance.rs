//! Automatic maintenance of a cluster: quota, disk space, and volumes that are expanded or replaced.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, find, get, plugin, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

#[test]
fn a_reached_quota_is_resolved() -> Result<()> {
    let cluster = Cluster::create(
        "full",
        json!({
            "quotaBackendBytes": 16 << 20,
            "autoCompaction": { "mode": "Revision", "retention": "2" },
        }),
    )?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    cluster.exhaust()?;
    wait_until("room for writes", TIMEOUT, || {
        Ok(cluster.etcdctl(&["put", "small", "x"]).ok())
    })?;
    cluster.wait_for("condition=Degraded=false", TIMEOUT)?;
    let events = get("events")?;
    let mut events = events["items"].as_array().into_iter().flatten();
    ensure!(
        events.any(|event| event["involvedObject"]["name"] == "full"
            && event["action"] == "Disarm"
            && event["reason"] == "NoSpace"),
        "no event reports that the alarm was disarmed"
    );
    Ok(())
}

/// Returns when each member was defragmented; `None` until all were.
fn defragmented(cluster: &Cluster) -> Result<Option<BTreeMap<String, String>>> {
    let object = cluster.object()?;
    let members = object["status"]["members"].as_array().into_iter().flatten();
    let text = |value: &Value| value.as_str().map(str::to_owned);
    Ok(members
        .map(|member| text(&member["name"]).zip(text(&member["lastDefragmentTime"])))
        .collect())
}

#[test]
fn members_with_reclaimable_space_are_defragmented_the_leader_last() -> Result<()> {
    let cluster = Cluster::create(
        "fragmented",
        json!({ "defragment": { "reclaimablePercent": 50 } }),
    )?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    cluster.overwrite(24)?;
    cluster.change(&json!({ "defragment": { "reclaimablePercent": 40 } }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    ensure!(defragmented(&cluster)?.is_none(), "because of history");
    let writer = cluster.write()?;
    plugin(&["compact", cluster.name(), "--keep=0"])?;
    let times = wait_until("every member defragmented", TIMEOUT, || {
        defragmented(&cluster)
    })?;
    writer.finish()?;
    // Times of the same format are compared as texts. They have a resolution of a second, in which several members can
    // have been defragmented. The first leader can have lost an election since then, so the last member shows which
    // one was the leader.
    let latest = times.values().max().context("no member was defragmented")?;
    let last = times.iter().filter(|(_, time)| *time == latest);
    let transfers: Vec<_> = last
        .map(|(name, _)| format!("transferring leadership from {name} to "))
        .collect();
    let events = get("events")?;
    let mut events = events["items"].as_array().into_iter().flatten();
    ensure!(
        events.any(|event| {
            let message = event["message"].as_str().unwrap_or_default();
            transfers.iter().any(|prefix| message.starts_with(prefix))
        }),
        "none of the last had led: {times:?}"
    );
    Ok(())
}

fn uids(cluster: &Cluster) -> Result<Vec<Value>> {
    let pods = (0..3).map(|ordinal| get(&format!("pod/{}", cluster.member(ordinal))));
    pods.map(|pod| Ok(pod?["metadata"]["uid"].clone()))
        .collect()
}

#[test]
#[ignore = "needs the lab's storage: its volumes can grow"]
fn volumes_of_running_members_are_expanded() -> Result<()> {
    let cluster = Cluster::start("grown", json!({}))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let pods = uids(&cluster)?;
    let writer = cluster.write()?;

    cluster.change(&json!({ "storage": { "size": "2Gi" } }))?;
    wait_until("a StatefulSet with larger claims", TIMEOUT, || {
        let sets = get("statefulsets")?;
        let mut sets = sets["items"].as_array().into_iter().flatten();
        let set = sets.find(|set| set["metadata"]["name"] == cluster.name());
        let claim = set.map(|set| &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]);
        Ok(claim
            .filter(|claim| claim["requests"]["storage"] == "2Gi")
            .map(drop))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    for ordinal in 0..3 {
        let claim = get(&format!("pvc/data-{}", cluster.member(ordinal)))?;
        let capacity = &claim["status"]["capacity"]["storage"];
        ensure!(capacity == "2Gi", "a volume has {capacity}");
    }
    writer.finish()?;
    ensure!(uids(&cluster)? == pods, "pods were restarted for it");
    let read = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");
    Ok(())
}

#[test]
#[ignore = "needs the lab's storage: a class that cannot expand"]
fn a_storage_class_without_expansion_is_reported() -> Result<()> {
    let storage = json!({ "size": "1Gi", "retention": "Delete", "className": "lab-fixed" });
    let cluster = Cluster::start("fixed", json!({ "replicas": 1, "storage": storage }))?;
    cluster.change(&json!({ "storage": { "size": "2Gi" } }))?;
    cluster.wait_for("condition=UpToDate=false", TIMEOUT)?;
    let object = cluster.object()?;
    let conditions = object["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    let up_to_date = conditions.find(|condition| condition["type"] == "UpToDate");
    let up_to_date = up_to_date.context("no condition UpToDate")?;
    ensure!(up_to_date["reason"] == "VolumeFixed", "{up_to_date}");
    Ok(())
}

#[test]
#[ignore = "needs the lab's storage: it has two classes"]
fn members_move_to_volumes_of_another_class() -> Result<()> {
    const CLASS: &str = "lab-fixed";
    let cluster = Cluster::start("moved", json!({}))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let before = cluster.members()?;
    let writer = cluster.write()?;

    let storage = json!({ "storage": { "className": CLASS } });
    cluster.change(&storage)?;
    wait_until("volumes of the other class", 3 * TIMEOUT, || {
        for ordinal in 0..3 {
            // The claim does not exist for a moment.
            let claim = find(&format!("pvc/data-{}", cluster.member(ordinal)))?;
            if claim.is_none_or(|claim| claim["spec"]["storageClassName"] != CLASS) {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    let after = cluster.members()?;
    let unchanged: Vec<_> = before
        .iter()
        .filter(|(name, id)| after.get(*name) == Some(*id))
        .collect();
    ensure!(
        unchanged.is_empty(),
        "on their former volumes: {unchanged:?}"
    );
    let read = cluster.etcdctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");
    Ok(())
}
