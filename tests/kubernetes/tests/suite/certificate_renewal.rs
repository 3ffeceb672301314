//! Certificates are renewed, and running members reload them.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, node_address, wait_until};
use serde_json::json;

use crate::TIMEOUT;

#[test]
fn a_renewed_certificate_is_loaded_without_a_restart() -> Result<()> {
    let cluster = Cluster::start("renewed", json!({}))?;
    let address = node_address()?;
    ensure!(
        cluster.presents_certificate_for(&address)?,
        "{address} is not its name"
    );
    renew(&cluster, |name| {
        cluster.change(&json!({ "tls": { "extraSans": [address, name] } }))
    })
}

/// Adds a name to the certificates of three members while clients write, and waits until the members present it.
pub(crate) fn renew(cluster: &Cluster, add: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    let name = "orders.example.com";
    let (runs, writer) = (cluster.runs(3)?, cluster.write()?);
    ensure!(
        !cluster.presents_certificate_for(name)?,
        "{name} is its name already"
    );
    add(name)?;
    wait_until(&format!("a member called {name}"), TIMEOUT, || {
        Ok(cluster.presents_certificate_for(name)?.then_some(()))
    })?;
    writer.finish()?;
    ensure!(cluster.runs(3)? == runs, "pods were restarted for it");
    Ok(())
}
