//! A volume that is lost never returns under its old identity: its member is replaced.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, StoppedOperator, wait_until};
use serde_json::json;

use crate::TIMEOUT;

#[test]
fn a_lost_volume_waits_for_the_operator_and_becomes_a_new_member() -> Result<()> {
    let cluster = Cluster::start("lost", json!({}))?;
    let before = cluster.members()?;
    let listed = cluster.etcdctl(&["member", "list"])?;

    let writer = cluster.write()?;
    let stopped_operator = StoppedOperator::stop()?;
    cluster.delete_volume(1)?;
    ensure!(
        cluster.etcdctl(&["member", "list"])? == listed,
        "the members have changed without the operator"
    );
    drop(stopped_operator);

    let name = cluster.member(1);
    let id = wait_until(&format!("a new {name}"), TIMEOUT, || {
        let id = cluster.members()?.remove(&name);
        Ok(id.filter(|id| *id != before[&name]))
    })?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish_after_a_kill()?;
    let mut expected = before;
    expected.insert(name, id);
    ensure!(
        cluster.members()? == expected,
        "{:?}, and these were expected: {expected:?}",
        cluster.members()?
    );
    Ok(())
}
