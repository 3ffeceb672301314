//! The leader is in the zone that the spec prefers. If Kubernetes does not label pods with their zones, other controllers
//! can do it.

use anyhow::Result;
use metastore_kubernetes_tests::{Cluster, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

#[test]
fn leadership_moves_to_the_preferred_zone() -> Result<()> {
    let preferred = json!({ "scheduling": { "leaderZones": ["near"] } });
    let cluster = Cluster::create("zoned", preferred)?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let leader = || -> Result<Value> { Ok(cluster.object()?["status"]["leader"].clone()) };
    let next = cluster.member(cluster.follower()?);
    let writer = cluster.write()?;
    let zone = "topology.kubernetes.io/zone=near";
    kubectl(&["label", "pod", &next, zone, "--overwrite"])?;
    wait_until(&format!("{next} as the leader"), TIMEOUT, || {
        Ok((leader()? == next.as_str()).then_some(()))
    })?;
    writer.finish()
}
