//! A member with unreadable or inconsistent data is replaced by one with the same name.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, wait_until};
use serde_json::json;

use crate::TIMEOUT;

const VOLUME: &str = "/var/lib/metastore";
/// The first file of its state that a member reads.
const STATE: &str = "/var/lib/metastore/data/member/state/CURRENT";

/// Corrupts a file of a member, and restarts its pod.
fn corrupt_data(member: &str) -> Result<()> {
    // `metastore-volume look` overwrites the file with its report.
    let command = ["metastore-volume", "look", VOLUME, STATE];
    kubectl(
        &[
            &["exec", member, "--container=metastore", "--"][..],
            &command,
        ]
        .concat(),
    )?;
    kubectl(&["delete", "pod", member, "--wait=false"]).map(drop)
}

/// Waits until another member has this name, and returns its ID.
fn successor(cluster: &Cluster, name: &str, former: &str) -> Result<String> {
    wait_until(&format!("a new {name}"), TIMEOUT, || {
        let id = cluster.members()?.remove(name);
        Ok(id.filter(|id| id != former))
    })
}

/// Returns whether an event reports a step for a cluster with this reason.
fn is_event_reported(cluster: &Cluster, action: &str, reason: &str) -> Result<bool> {
    let events = get("events")?;
    let mut events = events["items"].as_array().into_iter().flatten();
    Ok(events.any(|event| {
        event["involvedObject"]["name"] == cluster.name()
            && event["action"] == action
            && event["reason"] == reason
    }))
}

#[test]
fn a_member_that_cannot_read_its_data_is_replaced() -> Result<()> {
    let cluster = Cluster::start("damaged", json!({}))?;
    expect_replacement(&cluster, 1, || corrupt_data(&cluster.member(1)))
}

/// Checks that only this member is replaced after `damage`, and that no write is lost meanwhile.
pub(crate) fn expect_replacement(
    cluster: &Cluster,
    ordinal: u32,
    damage: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut expected = cluster.members()?;
    let writer = cluster.write()?;
    let name = cluster.member(ordinal);
    damage()?;

    let id = successor(cluster, &name, &expected[&name])?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    expected.insert(name, id);
    let members = cluster.members()?;
    ensure!(members == expected, "{members:?} instead of {expected:?}");
    ensure!(
        is_event_reported(cluster, "RemoveMember", "DataUnreadable")?,
        "no event reports why the member was replaced"
    );
    Ok(())
}

#[test]
fn a_member_with_inconsistent_data_is_replaced_and_writes_resume() -> Result<()> {
    let cluster = Cluster::start("accused", json!({}))?;
    let mut expected = cluster.members()?;
    let name = cluster.member(cluster.follower()?);
    let writer = cluster.write()?;
    cluster.raise_corrupt_alarm(&expected[&name])?;

    let id = successor(&cluster, &name, &expected[&name])?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    cluster.wait_for("condition=Degraded=false", TIMEOUT)?;
    for action in ["RemoveMember", "Disarm"] {
        let is_reported = is_event_reported(&cluster, action, "Corrupt")?;
        ensure!(is_reported, "no event reports {action}");
    }
    let alarms = cluster.etcdctl(&["alarm", "list"])?;
    ensure!(alarms.is_empty(), "left: {alarms}");
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    // Nothing is written while the alarm is raised.
    writer.finish_after_an_outage()?;
    expected.insert(name, id);
    let members = cluster.members()?;
    ensure!(members == expected, "{members:?} instead of {expected:?}");
    Ok(())
}
