//! The certificates of a cluster move to another issuer while clients write.

use anyhow::Result;
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, Writer, copy_secret, kubectl, node_address, wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;
use crate::user_provided_certificates::issuer;

#[test]
fn a_cluster_moves_from_provided_certificates_to_its_own_ca() -> Result<()> {
    let address = node_address()?;
    let members = format!("*.reissued-peer.{NAMESPACE}.svc.cluster.local");
    let for_clients = issuer("reissued-clients", &[&address, &members])?;
    let for_members = issuer("reissued-members", &[&members])?;
    for (from, to) in [
        ("reissued-clients-server-tls", "former-server"),
        ("reissued-members-server-tls", "former-peer"),
        ("reissued-clients-operator-tls", "former-operator"),
        // The client certificate of this case.
        ("reissued-clients-client-tls", "reissued-client-tls"),
    ] {
        copy_secret(from, to)?;
    }
    drop((for_clients, for_members));

    let secrets =
        json!({ "server": "former-server", "peer": "former-peer", "operator": "former-operator" });
    let tls = json!({ "secrets": secrets, "extraSans": [address] });
    let cluster = Cluster::start("reissued", json!({ "tls": tls }))?;
    let former_client = cluster.write()?;

    // The operator creates this Secret as soon as members trust both issuers.
    kubectl(&["delete", "secret/reissued-client-tls"])?;
    cluster.change(&json!({ "tls": { "secrets": Value::Null } }))?;
    let approval = requested_approval(&cluster, "1-")?;
    former_client.finish()?;

    let client = write_again(&cluster)?;
    finish_change(&cluster, &approval, 1)?;
    client.finish()
}

/// Starts to write with the current client certificate, after another writer has finished.
pub(crate) fn write_again(cluster: &Cluster) -> Result<Writer> {
    // The clients of each writer expect to be the first.
    cluster.etcdctl(&["del", "--prefix", "registers/"])?;
    cluster.write()
}

/// Waits until the operator requests an approval with this prefix, and returns it.
pub(crate) fn requested_approval(cluster: &Cluster, prefix: &str) -> Result<String> {
    let prefix = format!("approve-issuer={prefix}");
    wait_until(&prefix, 2 * TIMEOUT, || {
        let message =
            cluster.wait_for_reason("CertificatesReady", "IssuerUnapproved", 2 * TIMEOUT)?;
        let command = message.find(&prefix).map(|start| &message[start..]);
        let value = command.and_then(|command| command.split(['=', '`']).nth(1));
        Ok(value.map(str::to_owned))
    })
}

/// Approves the change, and waits until members trust only the issuer with this number.
pub(crate) fn finish_change(cluster: &Cluster, approval: &str, number: u32) -> Result<()> {
    let object = format!("metastorecluster/{}", cluster.name());
    let approval = format!("metastore.io/approve-issuer={approval}");
    kubectl(&["annotate", "--overwrite", &object, &approval])?;
    let what = format!("members that trust only the issuer {number}");
    wait_until(&what, 3 * TIMEOUT, || {
        let issuer = &cluster.object()?["status"]["certificateIssuer"];
        let is_finished = issuer["present"]["number"] == number && issuer["phase"].is_null();
        Ok(is_finished.then_some(()))
    })
}
