//! TLS features that etcd does not have: CA files that are reloaded without a restart, and a flag for the common names
//! of clients. Also tests members that create their own certificates.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, pem};
use metastore_harness::{
    CertificateAuthority, Cluster, Engine, Identity, Spec, TlsClientOptions, get_over_tls,
};
use metastore_proto::etcdserverpb::MemberUpdateRequest;
use metastore_proto::requests::{get, put};

use crate::{member, three_members};

const HERE: [&str; 2] = ["localhost", "127.0.0.1"];

fn secure_member() -> Spec {
    member(Engine::Memory, &[])
        .with_client_tls()
        .with_peer_tls()
}

async fn is_served(url: &str, trusted: &CertificateAuthority, identity: &Identity) -> bool {
    let options = TlsClientOptions::new(trusted, Some(identity));
    get_over_tls(url, "/version", options).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_needs_an_allowed_common_name() -> Result<()> {
    let spec = member(Engine::Memory, &["--client-cert-allowed-cn=other,good"]);
    let cluster = Cluster::start(&spec.with_client_tls()).await?;
    let ca = cluster.ca().context("a CA")?;
    let url = cluster.members()[0].client_url();
    let (good, bad) = (ca.issue("good", &HERE)?, ca.issue("bad", &HERE)?);
    ensure!(
        is_served(url, ca, &good).await,
        "the allowed name is rejected"
    );
    ensure!(!is_served(url, ca, &bad).await, "another name is served");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_files_are_reloaded_on_both_ports() -> Result<()> {
    let cluster = Cluster::start(&secure_member()).await?;
    let old_ca = cluster.ca().context("a CA")?;
    let new_ca = CertificateAuthority::generate(&cluster.directory().join("new"))?;
    let (old, new) = (old_ca.issue("old", &HERE)?, new_ca.issue("new", &HERE)?);
    let member = &cluster.members()[0];
    let urls = [member.client_url(), member.peer_url()];
    let expect_served = async |trusted: &str, expected: [bool; 2]| {
        for url in urls {
            let actual = [
                is_served(url, old_ca, &old).await,
                is_served(url, old_ca, &new).await,
            ];
            ensure!(actual == expected, "{url} trusts {trusted}: {actual:?}");
        }
        Ok(())
    };
    let mut open_connection = cluster.clients(0).await?.kv;
    expect_served("the old CA", [true, false]).await?;
    new_ca.write_with(&[old_ca], &old_ca.file())?;
    expect_served("both CAs", [true, true]).await?;
    new_ca.write_with(&[], &old_ca.file())?;
    expect_served("the new CA", [false, true]).await?;
    fs::write(old_ca.file(), "half a certificate")?;
    expect_served("the last valid file", [false, true]).await?;
    // A reload affects only new connections.
    open_connection.range(get("a")).await?;
    for url in urls {
        expect_no_plaintext(url).await?;
    }
    Ok(())
}

async fn expect_no_plaintext(url: &str) -> Result<()> {
    let response = metastore_harness::get(&url.replace("https", "http"), "/version").await;
    ensure!(response.is_err(), "served without TLS: {response:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_certificate_is_logged_at_the_start() -> Result<()> {
    let mut cluster = Cluster::prepare(&secure_member())?;
    let file = cluster.ca().context("a CA")?.file();
    let key = CertificateKey::generate(KeyType::P256)?;
    let expired = CertificateContent {
        days: (-9, -2),
        ..CertificateContent::ca("old")
    };
    let mut trusted = fs::read_to_string(&file)?;
    trusted.push_str(&pem("CERTIFICATE", &expired.sign(&key, "old", &key)?));
    fs::write(&file, trusted)?;
    let member = cluster.member(0);
    member.start().await?;
    let is_warning = |line: &str| line.contains("a certificate has expired");
    let process = member.process()?;
    let line = process.wait_for_line(is_warning, Duration::from_secs(60));
    let line = line.await?;
    ensure!(line.contains("CN=old"), "{line}");
    Ok(())
}

/// Writes a key through one member, which is retried for a minute, and reads it through another.
async fn expect_write_replicated(cluster: &Cluster, key: &'static str) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let mut writer = cluster.clients(0).await?.kv;
        match writer.put(put(key, "1")).await {
            Ok(_) => break,
            Err(status) => ensure!(
                Instant::now() < deadline,
                "{status}\n{}",
                cluster.log_tails(10)
            ),
        }
    }
    let mut reader = cluster.clients(2).await?.kv;
    let page = reader.range(get(key)).await?.into_inner();
    ensure!(page.count == 1, "{page:?}");
    Ok(())
}

/// Restarts one member after another, so that all connections between them are created again.
async fn restart_each(cluster: &mut Cluster) -> Result<()> {
    for index in 0..cluster.members().len() {
        cluster.member(index).stop().await?;
        cluster.member(index).start().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_switch_to_a_new_ca_without_a_simultaneous_restart() -> Result<()> {
    let spec = three_members(&[]).with_peer_tls();
    let mut cluster = Cluster::start(&spec).await?;
    expect_write_replicated(&cluster, "a").await?;
    let directory = cluster.directory().join("new");
    let new_ca = CertificateAuthority::generate(&directory)?;
    let old_ca = cluster.ca().context("a CA")?;
    let file = old_ca.file();
    new_ca.write_with(&[old_ca], &file)?;
    // Certificates of the new CA replace the old ones.
    for index in 1..=3 {
        let name = format!("m{index}");
        let issued = new_ca.issue(&name, &HERE)?;
        let path = file.with_file_name(name);
        fs::copy(issued.certificate_file, path.with_extension("crt"))?;
        fs::copy(issued.key_file, path.with_extension("key"))?;
    }
    // One member restarts. The connections in both directions require that the others have reloaded their files.
    cluster.member(0).stop().await?;
    cluster.member(0).start().await?;
    expect_write_replicated(&cluster, "b").await?;
    new_ca.write_with(&[], &file)?;
    restart_each(&mut cluster).await?;
    expect_write_replicated(&cluster, "c").await
}

/// Sets the schemes of a member's peer address from its next start on.
fn listen(cluster: &mut Cluster, index: usize, schemes: &[&str]) {
    let member = cluster.member(index);
    let address = member.peer_url().trim_start_matches("http").to_owned();
    let urls: Vec<_> = schemes
        .iter()
        .map(|scheme| format!("{scheme}{address}"))
        .collect();
    let flag = format!("--listen-peer-urls={}", urls.join(","));
    member.flags_mut().push(flag.into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_switch_to_tls_one_after_another() -> Result<()> {
    let mut cluster = Cluster::start(&three_members(&[])).await?;
    expect_write_replicated(&cluster, "a").await?;
    let ca = CertificateAuthority::generate(&cluster.directory().join("tls"))?;
    for index in 0..3 {
        listen(&mut cluster, index, &["https", "http"]);
        let member = cluster.member(index);
        let identity = ca.issue(member.name(), &HERE)?;
        member.flags_mut().extend(identity.peer_flags(&ca));
    }
    restart_each(&mut cluster).await?;
    expect_write_replicated(&cluster, "b").await?;
    for member in cluster.members() {
        let update = MemberUpdateRequest {
            id: member.id(),
            peer_urls: vec![member.peer_url().replace("http://", "https://")],
        };
        let mut clients = cluster.clients(0).await?;
        clients.cluster.member_update(update).await?;
    }
    for index in 0..3 {
        listen(&mut cluster, index, &["https"]);
    }
    // Restarted members accept only TLS, and can connect to the others.
    restart_each(&mut cluster).await?;
    expect_write_replicated(&cluster, "c").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_create_their_own_certificates() -> Result<()> {
    let mut spec = three_members(&[]);
    spec.peer_auto_tls = true;
    let mut cluster = Cluster::start(&spec).await?;
    let flags = cluster.member(0).flags_mut();
    ensure!(
        flags.iter().any(|flag| flag == "--peer-auto-tls"),
        "{flags:?}"
    );
    expect_write_replicated(&cluster, "a").await?;
    for member in cluster.members() {
        let files = fs::read_dir(member.data_dir().join("fixtures/peer"))?.count();
        ensure!(files == 2, "{files} files");
        ensure!(member.peer_url().starts_with("https://"));
    }
    let url = cluster.members()[0].peer_url().to_owned();
    expect_no_plaintext(&url).await?;
    let without_certificate = TlsClientOptions {
        ca: None,
        identity: None,
        versions: rustls::ALL_VERSIONS,
        suite: None,
    };
    get_over_tls(&url, "/version", without_certificate).await?;
    restart_each(&mut cluster).await?;
    expect_write_replicated(&cluster, "b").await
}
