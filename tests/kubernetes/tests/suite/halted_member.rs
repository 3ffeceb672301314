//! A member is stopped while its volume is inspected, and restarts with its data.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, kubectl, wait_until};
use serde_json::json;

use crate::TIMEOUT;

const VOLUME: &str = "/var/lib/metastore";

#[test]
fn the_selected_member_is_halted_and_restarted() -> Result<()> {
    let cluster = Cluster::start("halted", json!({}))?;
    let before = cluster.members()?;
    let writer = cluster.write()?;
    cluster.change(&json!({ "haltedMember": 1 }))?;
    let name = cluster.member(1);
    wait_until(&format!("{name} halted"), TIMEOUT, || {
        Ok(cluster.waits_before_start(1)?.then_some(()))
    })?;
    cluster.wait_for_reason("Progressing", "MemberHalted", TIMEOUT)?;
    // The pod reads the identity of the member, and records it next to the data.
    let report = format!("{VOLUME}/found");
    let command = ["metastore-volume", "look", VOLUME, &report];
    kubectl(&[&["exec", &name, "--container=identity", "--"][..], &command].concat())?;
    ensure!(cluster.waits_before_start(1)?, "{name} has begun");

    cluster.change(&json!({ "haltedMember": null }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    let after = cluster.members()?;
    ensure!(after == before, "{after:?} instead of {before:?}");
    Ok(())
}
