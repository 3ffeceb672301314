//! TLS is enabled for a running cluster while clients without TLS write. They are rejected after the plaintext port is
//! disabled.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, node_address};
use serde_json::json;

use crate::TIMEOUT;

#[test]
fn tls_is_enabled_while_clients_write() -> Result<()> {
    let cluster = Cluster::start("encrypted", json!({ "tls": { "enabled": false } }))?;
    let members = cluster.members()?;

    let plaintext_writer = cluster.write_without_tls()?;
    let tls = json!({
        "enabled": true,
        "client": { "plaintext": true },
        "extraSans": [node_address()?],
    });
    cluster.change(&json!({ "tls": tls }))?;
    // All members restart twice.
    cluster.wait_until_settled(3, 3 * TIMEOUT)?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    // A client with a certificate connects to the port at which the others write.
    let listed = cluster.etcdctl(&["member", "list"])?;
    ensure!(
        listed.lines().count() == 3 && !listed.contains("http://"),
        "URLs with TLS alone were expected:\n{listed}"
    );
    plaintext_writer.finish()?;

    // Clients of the next writer expect to be the first.
    cluster.etcdctl(&["del", "--prefix", "registers/"])?;
    let tls_writer = cluster.write()?;
    cluster.change(&json!({ "tls": { "client": { "plaintext": false } } }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    tls_writer.finish()?;
    cluster.write_without_tls()?.finish_without_success()
}
