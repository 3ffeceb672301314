//! cert-manager issues the certificates if the spec names its issuers.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{CertManager, Cluster, get, node_address};
use serde_json::{Value, json};

use crate::TIMEOUT;
use crate::certificate_renewal::renew;
use crate::issuer_change::{finish_change, requested_approval, write_again};

const CLIENTS: &str = "issued-clients";
const MEMBERS: &str = "issued-members";

#[test]
#[ignore = "needs the lab: it brings a cert-manager of its own"]
fn members_use_and_reload_certificates_of_cert_manager() -> Result<()> {
    let manager = CertManager::start()?;
    let ca = manager.create_ca(CLIENTS)?;
    manager.create_ca(MEMBERS)?;

    let issuers = json!({ "clientIssuer": { "name": CLIENTS }, "peerIssuer": { "name": MEMBERS } });
    let spec = |names: &[&str]| json!({ "tls": { "certManager": issuers, "extraSans": names } });
    let address = node_address()?;
    let cluster = Cluster::create("issued", spec(&[&address]))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    let trusted = &get("secret/issued-client-tls")?["data"]["ca.crt"];
    ensure!(
        *trusted == ca,
        "clients trust {trusted}, and the issuer has {ca}"
    );

    renew(&cluster, |name| cluster.change(&spec(&[&address, name])))
}

#[test]
#[ignore = "needs the lab: it brings a cert-manager of its own"]
fn a_cluster_moves_from_its_own_ca_to_cert_manager_after_it_was_cancelled_once() -> Result<()> {
    let manager = CertManager::start()?;
    let ca = manager.create_ca("next-clients")?;
    manager.create_ca("next-members")?;
    let cluster = Cluster::start("delegated", json!({}))?;
    let issuers = json!({ "clientIssuer": { "name": "next-clients" }, "peerIssuer": { "name": "next-members" } });
    let request = |issuers: &Value| cluster.change(&json!({ "tls": { "certManager": issuers } }));

    let client = cluster.write()?;
    request(&issuers)?;
    requested_approval(&cluster, "1-")?;
    client.finish()?;
    request(&Value::Null)?;
    let approval = requested_approval(&cluster, "cancel-1-")?;
    let client = write_again(&cluster)?;
    finish_change(&cluster, &approval, 0)?;

    request(&issuers)?;
    let approval = requested_approval(&cluster, "2-")?;
    client.finish()?;
    let client = write_again(&cluster)?;
    finish_change(&cluster, &approval, 2)?;
    client.finish()?;
    let trusted = &get("secret/delegated-client-tls")?["data"]["ca.crt"];
    ensure!(
        *trusted == ca,
        "clients trust {trusted}, and the issuer has {ca}"
    );
    Ok(())
}
