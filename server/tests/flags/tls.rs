//! TLS features that etcd does not have: CA files that are reloaded without a restart, and a flag for the common names
//! of clients. Also tests members that create their own certificates.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, pem};
use metastore_harness::{
    CertificateAuthority, Cluster, Engine, Identity, Spec, Target, TlsClientOptions, get_over_tls,
};
use metastore_proto::etcdserverpb::MemberUpdateRequest;

use crate::{clients, get, put, run};

const HERE: [&str; 2] = ["localhost", "127.0.0.1"];

fn secure(size: usize) -> Spec {
    Spec::new(Target::MetaStore(Engine::Memory), size)
        .with_client_tls()
        .with_peer_tls()
}

async fn is_served(url: &str, trusted: &CertificateAuthority, identity: &Identity) -> bool {
    get_over_tls(
        url,
        "/version",
        TlsClientOptions::new(trusted, Some(identity)),
    )
    .await
    .is_ok()
}

#[test]
fn a_client_needs_an_allowed_common_name() -> Result<()> {
    run(async {
        let spec = Spec::new(Target::MetaStore(Engine::Memory), 1)
            .with_client_tls()
            .with_flags(["--client-cert-allowed-cn=other,good"]);
        let cluster = Cluster::start(&spec).await?;
        let ca = cluster.ca().context("an authority")?;
        let url = cluster.members()[0].client_url();
        let (good, bad) = (ca.issue("good", &HERE)?, ca.issue("bad", &HERE)?);
        ensure!(
            is_served(url, ca, &good).await,
            "the name allowed is refused"
        );
        ensure!(!is_served(url, ca, &bad).await, "another name is served");
        Ok(())
    })
}

#[test]
fn ca_files_are_reloaded_on_both_ports() -> Result<()> {
    run(async {
        let cluster = Cluster::start(&secure(1)).await?;
        let old_ca = cluster.ca().context("an authority")?;
        let new_ca = CertificateAuthority::generate(&cluster.directory().join("new"))?;
        let (old_identity, new_identity) =
            (old_ca.issue("mine", &HERE)?, new_ca.issue("other", &HERE)?);
        let member = &cluster.members()[0];
        for url in [member.client_url(), member.peer_url()] {
            ensure!(is_served(url, old_ca, &old_identity).await, "{url}: before");
            ensure!(
                !is_served(url, old_ca, &new_identity).await,
                "{url}: a stranger's"
            );
        }
        new_ca.write_with(&[old_ca], &old_ca.file())?;
        for url in [member.client_url(), member.peer_url()] {
            ensure!(
                is_served(url, old_ca, &old_identity).await,
                "{url}: the old one of two"
            );
            ensure!(
                is_served(url, old_ca, &new_identity).await,
                "{url}: the new one of two"
            );
        }
        new_ca.write_with(&[], &old_ca.file())?;
        for url in [member.client_url(), member.peer_url()] {
            ensure!(
                !is_served(url, old_ca, &old_identity).await,
                "{url}: the one taken away"
            );
            ensure!(
                is_served(url, old_ca, &new_identity).await,
                "{url}: the one that is left"
            );
        }
        // A file that is not usable changes nothing.
        fs::write(old_ca.file(), "half a certificate")?;
        for url in [member.client_url(), member.peer_url()] {
            ensure!(
                is_served(url, old_ca, &new_identity).await,
                "{url}: with a broken file"
            );
        }
        Ok(())
    })
}

#[test]
fn an_expired_certificate_is_logged_at_the_start() -> Result<()> {
    run(async {
        let mut cluster = Cluster::prepare(&secure(1))?;
        let file = cluster.ca().context("an authority")?.file();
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
    })
}

/// Writes a key through one member, which is retried for a minute, and reads it through another.
async fn expect_write_replicated(cluster: &Cluster, key: &str) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let mut writer = clients(cluster).await?.kv;
        match writer.put(put(key, b"1".to_vec())).await {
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

#[test]
fn members_switch_to_a_new_ca_without_a_simultaneous_restart() -> Result<()> {
    run(async {
        let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_peer_tls();
        let mut cluster = Cluster::start(&spec).await?;
        expect_write_replicated(&cluster, "a").await?;
        let directory = cluster.directory().join("new");
        let new_ca = CertificateAuthority::generate(&directory)?;
        let old_ca = cluster.ca().context("an authority")?;
        let (file, tls) = (old_ca.file(), old_ca.file());
        new_ca.write_with(&[old_ca], &file)?;
        // Certificates of the new CA replace the old ones.
        for index in 1..=3 {
            let name = format!("m{index}");
            let issued = new_ca.issue(&name, &HERE)?;
            fs::copy(
                &issued.certificate_file,
                tls.with_file_name(format!("{name}.crt")),
            )?;
            fs::copy(&issued.key_file, tls.with_file_name(format!("{name}.key")))?;
        }
        // One member restarts. The connections in both directions require that the others have reloaded their files.
        cluster.member(0).stop().await?;
        cluster.member(0).start().await?;
        expect_write_replicated(&cluster, "b").await?;
        new_ca.write_with(&[], &file)?;
        restart_each(&mut cluster).await?;
        expect_write_replicated(&cluster, "c").await
    })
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

#[test]
fn members_switch_to_tls_one_after_another() -> Result<()> {
    run(async {
        let spec = Spec::new(Target::MetaStore(Engine::Memory), 3);
        let mut cluster = Cluster::start(&spec).await?;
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
            clients(&cluster)
                .await?
                .cluster
                .member_update(update)
                .await?;
        }
        for index in 0..3 {
            listen(&mut cluster, index, &["https"]);
        }
        // Restarted members accept only TLS, and can connect to the others.
        restart_each(&mut cluster).await?;
        expect_write_replicated(&cluster, "c").await
    })
}

#[test]
fn three_members_create_their_own_certificates() -> Result<()> {
    run(async {
        let mut spec = Spec::new(Target::MetaStore(Engine::Memory), 3);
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
        // The port accepts only TLS.
        let url = cluster.members()[0].peer_url().to_owned();
        let plaintext_response =
            metastore_harness::get(&url.replace("https", "http"), "/version").await;
        ensure!(
            plaintext_response.is_err(),
            "served without TLS: {plaintext_response:?}"
        );
        let without_certificate = TlsClientOptions {
            ca: None,
            identity: None,
            versions: rustls::ALL_VERSIONS,
            suite: None,
        };
        ensure!(
            get_over_tls(&url, "/version", without_certificate)
                .await
                .is_ok(),
            "not served with TLS"
        );
        restart_each(&mut cluster).await?;
        expect_write_replicated(&cluster, "b").await
    })
}
