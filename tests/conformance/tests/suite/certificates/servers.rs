//! Certificates of servers. A member connects to other members, which the test simulates.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::certificate::extension::{self, CLIENT_AUTH, SERVER_AUTH};
use metastore_harness::certificate::{CertificateContent as Content, KeyType, pem};
use metastore_harness::{Port, is_accepted};
use tokio::net::TcpListener;

use super::chains::{CertifiedKey, valid, version_1};
use super::{Case, check_verdicts};

/// How long a member may take to connect.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the content of the certificates that one CA issues, and whether Go accepts them at `127.0.0.1`.
fn contents() -> Vec<(&'static str, bool, Content)> {
    let for_hosts = |hosts: &[&str]| Content::new("server").with(extension::hosts(hosts));
    let purposes = |purpose| localhost_content("server").with(extension::purposes(&[purpose]));
    let address_as_host = extension::new(17, false, b"\x30\x0b\x82\x09127.0.0.1");
    let address_as_host = Content::new("server").with(address_as_host);
    let other_address = Content::ca("server").with(extension::hosts(&["127.0.0.2"]));
    let any_purpose = localhost_content("server").with(extension::any_purpose());
    vec![
        ("the address", true, localhost_content("server")),
        (
            "a host name and no address",
            false,
            for_hosts(&["localhost"]),
        ),
        ("the address as a host name", false, address_as_host),
        ("another address", false, for_hosts(&["127.0.0.2"])),
        ("only a common name", false, Content::new("127.0.0.1")),
        ("a CA", true, localhost_ca_content("server")),
        ("a CA of another address", false, other_address),
        ("version 1", false, version_1("127.0.0.1")),
        ("for clients only", false, purposes(CLIENT_AUTH)),
        ("for servers", true, purposes(SERVER_AUTH)),
        ("for any purpose", true, any_purpose),
        ("expired", false, valid(localhost_content("server"), -9, -2)),
    ]
}

fn localhost_content(name: &str) -> Content {
    Content::new(name).with(extension::hosts(&["127.0.0.1"]))
}

fn localhost_ca_content(name: &str) -> Content {
    Content::ca(name).with(extension::hosts(&["127.0.0.1"]))
}

/// Returns the cases, and the trusted certificates.
fn table() -> Result<(Vec<Case>, Vec<Vec<u8>>)> {
    let ca = CertifiedKey::root(Content::ca("server ca"), KeyType::P256)?;
    let expired = CertifiedKey::root(valid(Content::ca("expired ca"), -9, -2), KeyType::P256)?;
    let unknown_ca = CertifiedKey::root(Content::ca("stranger"), KeyType::P256)?;
    let mut trusted = vec![ca.certificate.clone(), expired.certificate.clone()];
    let mut cases = Vec::new();
    for (name, is_accepted, content) in contents() {
        cases.push(ca.leaf(content)?.case(name, is_accepted, &[])?);
    }
    let other_address = Content::ca("self 3").with(extension::hosts(&["127.0.0.2"]));
    for (name, is_accepted, content) in [
        ("itself trusted, a CA", true, localhost_ca_content("self 1")),
        ("itself trusted, no CA", true, localhost_content("self 2")),
        ("itself trusted, of another address", false, other_address),
    ] {
        let certified = CertifiedKey::root(content, KeyType::P256)?;
        trusted.push(certified.certificate.clone());
        cases.push(certified.case(name, is_accepted, &[])?);
    }
    for (name, issuer) in [
        ("of an expired CA", &expired),
        ("of an unknown CA", &unknown_ca),
    ] {
        let leaf = issuer.leaf(localhost_content("server"))?;
        cases.push(leaf.case(name, false, &[issuer])?);
    }
    let leaf = ca.issue(localhost_content("server"), KeyType::P521)?;
    cases.push(leaf.case("P-521", true, &[])?);
    Ok((cases, trusted))
}

#[test]
fn servers_are_accepted_as_in_etcd() -> Result<()> {
    let (cases, trusted) = &table()?;
    let setup = Setup {
        peer_tls: true,
        ..Setup::single()
    };
    check_with(&setup, async |t| check_servers(t, cases, trusted).await)
}

async fn check_servers(t: &Session, cases: &[Case], trusted: &[Vec<u8>]) -> Result<()> {
    let mut ports = Vec::new();
    for _ in cases {
        let port = Port::reserve()?;
        let listener = TcpListener::bind(("127.0.0.1", port.number())).await?;
        ports.push((port, listener));
    }
    let mut cluster = t.cluster().await;
    let directory = cluster.directory().to_owned();
    let mut file = cluster.ca().context("a CA")?.pem().to_owned();
    file.extend(trusted.iter().map(|der| pem("CERTIFICATE", der)));
    std::fs::write(directory.join("trusted.crt"), file)?;
    let member = cluster.member(0);
    member.stop().await?;
    let mut members = format!("m1={}", member.peer_url());
    for (number, (port, _)) in ports.iter().enumerate() {
        members.push_str(&format!(",p{number}=https://127.0.0.1:{}", port.number()));
    }
    member.flags_mut().extend([
        format!("--initial-cluster={members}").into(),
        format!("--data-dir={}", directory.join("other-data").display()).into(),
        format!(
            "--peer-trusted-ca-file={}",
            directory.join("trusted.crt").display()
        )
        .into(),
    ]);
    member.launch()?;
    let result = cases
        .iter()
        .zip(&ports)
        .map(|(case, (_, listener))| async move {
            let result = tokio::time::timeout(TIMEOUT, is_accepted(listener, &case.identity));
            let result = result
                .await
                .with_context(|| format!("no connection to the server: {}", case.name))??;
            Ok((case.name.clone(), case.is_accepted, result))
        });
    let verdicts = join_all(result)
        .await
        .into_iter()
        .collect::<Result<Vec<_>>>()?;
    cluster.member(0).kill()?;
    check_verdicts(&verdicts)
}
