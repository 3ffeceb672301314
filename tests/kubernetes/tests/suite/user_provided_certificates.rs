//! Certificates from Secrets that users provide and that the spec names.

use anyhow::Result;
use metastore_kubernetes_tests::{Cluster, NAMESPACE, copy_secret, node_address};
use serde_json::json;

use crate::TIMEOUT;
use crate::certificate_renewal::renew;

/// The source of the certificates: a hibernated cluster with its own CA, whose certificates are valid for these names
/// as well.
pub(crate) fn issuer(name: &str, names: &[&str]) -> Result<Cluster> {
    let tls = json!({ "extraSans": names });
    let spec = json!({ "replicas": 1, "hibernated": true, "tls": tls });
    let issuer = Cluster::create(name, spec)?;
    issuer.wait_for("condition=CertificatesReady", TIMEOUT)?;
    Ok(issuer)
}

#[test]
fn members_use_and_reload_certificates_from_user_provided_secrets() -> Result<()> {
    let address = node_address()?;
    let members = format!("*.brought-peer.{NAMESPACE}.svc.cluster.local");
    let for_clients = issuer("for-clients", &[&address, &members])?;
    let for_members = issuer("for-members", &[&members])?;
    for (from, to) in [
        ("for-clients-server-tls", "our-server"),
        ("for-members-server-tls", "our-peer"),
        ("for-clients-operator-tls", "our-operator"),
        // The client certificate of this case.
        ("for-clients-client-tls", "brought-client-tls"),
    ] {
        copy_secret(from, to)?;
    }
    drop(for_members);

    let secrets = json!({ "server": "our-server", "peer": "our-peer", "operator": "our-operator" });
    let cluster = Cluster::start("brought", json!({ "tls": { "secrets": secrets } }))?;
    cluster.wait_for_reason("CertificatesReady", "AsWanted", TIMEOUT)?;

    renew(&cluster, |name| {
        for_clients.change(&json!({ "tls": { "extraSans": [address, members, name] } }))?;
        copy_secret("for-clients-server-tls", "our-server")
    })
}
