//! TLS on client and peer ports.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{all, get, put};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{
    Clients, Identity, Port, TlsClientOptions, TlsResponse, accept_client_name, connect_tls,
    get_over_tls, validity_days,
};
use rustls::{ALL_VERSIONS, SupportedProtocolVersion};

fn client_tls() -> Setup {
    Setup {
        client_tls: true,
        ..Setup::single()
    }
}

/// Returns whether a client with this certificate is accepted.
async fn is_served(t: &Session, identity: Option<&Identity>) -> Result<bool> {
    let cluster = t.cluster().await;
    let ca = cluster.ca().context("made for this cluster")?;
    Ok(
        match connect_tls(cluster.members()[0].client_url(), ca, identity).await {
            Err(_) => false,
            Ok(channel) => Clients::new(channel).kv.range(get("a")).await.is_ok(),
        },
    )
}

async fn issue(t: &Session, name: &str, hosts: &[&str]) -> Result<Identity> {
    t.cluster()
        .await
        .ca()
        .context("made for this cluster")?
        .issue(name, hosts)
}

async fn restart_with(t: &Session, flags: &[String]) -> Result<()> {
    let mut cluster = t.cluster().await;
    let member = cluster.member(0);
    member.stop().await?;
    member.flags_mut().extend(flags.iter().map(Into::into));
    member.start().await
}

#[test]
fn only_certificates_of_the_ca_are_accepted() -> Result<()> {
    check_with(&client_tls(), async |t| {
        expect("no certificate", is_served(t, None).await?, false)?;
        expect(
            "a good one",
            is_served(t, Some(&issue(t, "good", &["client"]).await?)).await?,
            true,
        )?;
        let directory = t.cluster().await.directory().join("other");
        let unknown_ca_identity = metastore_harness::CertificateAuthority::generate(&directory)?
            .issue("stranger", &["client"])?;
        expect(
            "a stranger's",
            is_served(t, Some(&unknown_ca_identity)).await?,
            false,
        )
    })
}

#[test]
fn a_client_port_can_accept_tls_and_plaintext() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let secure = t.url().to_owned();
        let plaintext = secure.replace("https://", "http://");
        restart_with(t, &[format!("--listen-client-urls={secure},{plaintext}")]).await?;
        let good = issue(t, "good", &["client"]).await?;
        expect("a certificate", is_served(t, Some(&good)).await?, true)?;
        expect("TLS and no certificate", is_served(t, None).await?, false)?;
        let mut plaintext_clients = Clients::new(metastore_harness::connect(&plaintext).await?);
        expect(
            "no TLS",
            plaintext_clients.kv.range(get("a")).await.is_ok(),
            true,
        )?;
        let page = metastore_harness::get(&plaintext, "/version").await?;
        expect("a page without TLS", page.status, 200)
    })
}

#[test]
fn client_certificates_are_limited_to_a_host_name() -> Result<()> {
    check_with(&client_tls(), async |t| {
        restart_with(
            t,
            &["--client-cert-allowed-hostname=allowed.example".into()],
        )
        .await?;
        let good = issue(t, "good", &["allowed.example"]).await?;
        let bad = issue(t, "bad", &["other.example"]).await?;
        expect("the host allowed", is_served(t, Some(&good)).await?, true)?;
        expect("another host", is_served(t, Some(&bad)).await?, false)
    })
}

/// Requests a page with these TLS settings. Returns `None` if the connection is rejected.
async fn get_with_settings(
    t: &Session,
    url: &str,
    options: ClientSettings<'_>,
) -> Result<Option<TlsResponse>> {
    let cluster = t.cluster().await;
    let ca = cluster.ca().context("made for this cluster")?;
    let options = TlsClientOptions {
        versions: options.versions,
        suite: options.suite,
        ..TlsClientOptions::new(ca, options.identity)
    };
    Ok(get_over_tls(url, "/version", options).await.ok())
}

/// Settings of a client in a handshake.
#[derive(Clone, Copy)]
struct ClientSettings<'a> {
    identity: Option<&'a Identity>,
    versions: &'a [&'static SupportedProtocolVersion],
    suite: Option<&'a str>,
}

impl<'a> ClientSettings<'a> {
    fn new(identity: &'a Identity) -> Self {
        Self {
            identity: Some(identity),
            versions: ALL_VERSIONS,
            suite: None,
        }
    }
}

#[test]
fn the_minimum_and_maximum_tls_version_are_enforced() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let good = issue(t, "good", &["client"]).await?;
        let url = t.url().to_owned();
        let negotiated = async |versions: &[&'static SupportedProtocolVersion]| -> Result<String> {
            let options = ClientSettings {
                versions,
                ..ClientSettings::new(&good)
            };
            let negotiated = get_with_settings(t, &url, options).await?;
            Ok(negotiated.map_or("refused".to_owned(), |negotiated| negotiated.version))
        };
        let (tls_1_2, tls_1_3): ([_; 1], [_; 1]) =
            ([&rustls::version::TLS12], [&rustls::version::TLS13]);
        expect(
            "of both",
            negotiated(ALL_VERSIONS).await?.as_str(),
            "TLSv1_3",
        )?;
        expect(
            "of the old",
            negotiated(&tls_1_2).await?.as_str(),
            "TLSv1_2",
        )?;
        restart_with(t, &["--tls-min-version=TLS1.3".into()]).await?;
        expect(
            "above the least",
            negotiated(ALL_VERSIONS).await?.as_str(),
            "TLSv1_3",
        )?;
        expect(
            "below the least",
            negotiated(&tls_1_2).await?.as_str(),
            "refused",
        )?;
        let flags = ["--tls-min-version=TLS1.2", "--tls-max-version=TLS1.2"];
        restart_with(t, &flags.map(str::to_owned)).await?;
        expect(
            "below the most",
            negotiated(ALL_VERSIONS).await?.as_str(),
            "TLSv1_2",
        )?;
        expect(
            "above the most",
            negotiated(&tls_1_3).await?.as_str(),
            "refused",
        )
    })
}

#[test]
fn only_the_configured_cipher_suites_are_offered() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let good = issue(t, "good", &["client"]).await?;
        let url = t.url().to_owned();
        let negotiated = async |suite: &str| -> Result<String> {
            let options = ClientSettings {
                versions: &[&rustls::version::TLS12],
                suite: Some(suite),
                ..ClientSettings::new(&good)
            };
            let negotiated = get_with_settings(t, &url, options).await?;
            Ok(negotiated.map_or("refused".to_owned(), |negotiated| negotiated.suite))
        };
        // HTTP/2 requires the first suite, and Go's server does not start without it.
        let [first, second] = [
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        ];
        expect("one of all", negotiated(second).await?.as_str(), second)?;
        restart_with(t, &[format!("--cipher-suites={first}")]).await?;
        expect("the one named", negotiated(first).await?.as_str(), first)?;
        expect(
            "one not named",
            negotiated(second).await?.as_str(),
            "refused",
        )?;
        restart_with(t, &[format!("--cipher-suites={first},{second}")]).await?;
        expect(
            "one of two named",
            negotiated(second).await?.as_str(),
            second,
        )?;
        // The suite does not support the certificate's key, so only TLS 1.3 with its own suites is available.
        restart_with(
            t,
            &["--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".into()],
        )
        .await?;
        let tls_1_2 = ClientSettings {
            versions: &[&rustls::version::TLS12],
            ..ClientSettings::new(&good)
        };
        expect(
            "TLS 1.2",
            get_with_settings(t, &url, tls_1_2).await?.is_some(),
            false,
        )?;
        expect(
            "TLS 1.3",
            get_with_settings(t, &url, ClientSettings::new(&good))
                .await?
                .is_some(),
            true,
        )
    })
}

#[test]
fn the_certificate_flags_of_the_client_port_are_applied() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let good = issue(t, "good", &["client"]).await?;
        expect("none shown", is_served(t, None).await?, false)?;
        let flags = Flags {
            ca: "--trusted-ca-file",
            client_cert_auth: "--client-cert-auth",
            certificate: "--cert-file",
            key: "--key-file",
        };
        check_certificate_flags(t, flags, &good, async |identity| {
            is_served(t, identity).await
        })
        .await
    })
}

struct Flags {
    ca: &'static str,
    client_cert_auth: &'static str,
    certificate: &'static str,
    key: &'static str,
}

/// Checks the flags for required client certificates and for the presented ones. `is_accepted` returns whether a client
/// is accepted.
async fn check_certificate_flags(
    t: &Session,
    flags: Flags,
    good: &Identity,
    is_accepted: impl AsyncFn(Option<&Identity>) -> Result<bool>,
) -> Result<()> {
    let ca = t.cluster().await.ca().context("an authority")?.file();
    let trusted = |file: &str| format!("{}={file}", flags.ca);
    let client_cert_auth =
        |client_cert_auth: bool| format!("{}={client_cert_auth}", flags.client_cert_auth);
    // No client certificate is requested.
    restart_with(t, &[trusted(""), client_cert_auth(false)]).await?;
    expect("none shown, none asked for", is_accepted(None).await?, true)?;
    // A trusted CA is enough to require a certificate.
    restart_with(t, &[trusted(&ca.display().to_string())]).await?;
    expect(
        "none shown to an authority",
        is_accepted(None).await?,
        false,
    )?;
    expect(
        "one shown to an authority",
        is_accepted(Some(good)).await?,
        true,
    )?;
    // The flag requires a certificate, and without a CA all are rejected.
    restart_with(t, &[trusted(""), client_cert_auth(true)]).await?;
    expect(
        "one shown without authority",
        is_accepted(Some(good)).await?,
        false,
    )?;
    // The server presents the configured certificate.
    let other_host = issue(t, "elsewhere", &["elsewhere.example"]).await?;
    let server_flags = [
        format!(
            "{}={}",
            flags.certificate,
            other_host.certificate_file.display()
        ),
        format!("{}={}", flags.key, other_host.key_file.display()),
        client_cert_auth(false),
    ];
    restart_with(t, &server_flags).await?;
    expect(
        "by a server of another name",
        is_accepted(None).await?,
        false,
    )
}

#[test]
fn a_revoked_client_is_rejected_after_a_reload_of_the_list() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let (good, bad) = (
            issue(t, "good", &["client"]).await?,
            issue(t, "bad", &["client"]).await?,
        );
        let list = t.cluster().await.directory().join("revoked.crl");
        revoke(t, &[], &list).await?;
        restart_with(t, &[format!("--client-crl-file={}", list.display())]).await?;
        expect(
            "no certificate is revoked",
            is_served(t, Some(&bad)).await?,
            true,
        )?;
        revoke(t, &[&bad], &list).await?;
        expect("the one revoked", is_served(t, Some(&bad)).await?, false)?;
        expect("another", is_served(t, Some(&good)).await?, true)?;
        revoke(t, &[], &list).await?;
        expect("taken back", is_served(t, Some(&bad)).await?, true)
    })
}

async fn revoke(t: &Session, revoked: &[&Identity], list: &std::path::Path) -> Result<()> {
    let cluster = t.cluster().await;
    cluster
        .ca()
        .context("made for this cluster")?
        .revoke(revoked, list)
}

fn peer_tls() -> Setup {
    Setup {
        peer_tls: true,
        ..Setup::single()
    }
}

/// Returns whether the peer port accepts a member with this certificate.
async fn is_peer_accepted(t: &Session, identity: Option<&Identity>) -> Result<bool> {
    let url = t.cluster().await.members()[0].peer_url().to_owned();
    let options = ClientSettings {
        identity,
        versions: ALL_VERSIONS,
        suite: None,
    };
    Ok(get_with_settings(t, &url, options).await?.is_some())
}

const HERE: [&str; 2] = ["localhost", "127.0.0.1"];

#[test]
fn members_need_certificates_of_the_ca() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let good = issue(t, "good", &HERE).await?;
        let directory = t.cluster().await.directory().join("other");
        let unknown_ca_identity = metastore_harness::CertificateAuthority::generate(&directory)?
            .issue("stranger", &HERE)?;
        expect("no certificate", is_peer_accepted(t, None).await?, false)?;
        expect("a good one", is_peer_accepted(t, Some(&good)).await?, true)?;
        expect(
            "a stranger's",
            is_peer_accepted(t, Some(&unknown_ca_identity)).await?,
            false,
        )?;
        let flags = Flags {
            ca: "--peer-trusted-ca-file",
            client_cert_auth: "--peer-client-cert-auth",
            certificate: "--peer-cert-file",
            key: "--peer-key-file",
        };
        check_certificate_flags(t, flags, &good, async |identity| {
            is_peer_accepted(t, identity).await
        })
        .await
    })
}

#[test]
fn a_member_needs_an_allowed_common_name() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let (good, bad) = (
            issue(t, "good", &HERE).await?,
            issue(t, "bad", &HERE).await?,
        );
        restart_with(t, &["--peer-cert-allowed-cn=other,good".into()]).await?;
        expect(
            "the name allowed",
            is_peer_accepted(t, Some(&good)).await?,
            true,
        )?;
        expect(
            "another name",
            is_peer_accepted(t, Some(&bad)).await?,
            false,
        )
    })
}

#[test]
fn a_member_needs_an_allowed_host_name() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let good = issue(t, "good", &["127.0.0.1", "good.example"]).await?;
        let bad = issue(t, "bad", &["127.0.0.1", "bad.example"]).await?;
        // The host names do not resolve to the address of the client, but the certificates also contain that address.
        restart_with(
            t,
            &["--peer-cert-allowed-hostname=other.example,good.example".into()],
        )
        .await?;
        expect(
            "the host allowed",
            is_peer_accepted(t, Some(&good)).await?,
            true,
        )?;
        expect(
            "another host",
            is_peer_accepted(t, Some(&bad)).await?,
            false,
        )
    })
}

#[test]
fn a_revoked_member_is_rejected_after_a_reload_of_the_list() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let (good, bad) = (
            issue(t, "good", &HERE).await?,
            issue(t, "bad", &HERE).await?,
        );
        let list = t.cluster().await.directory().join("revoked.crl");
        revoke(t, &[], &list).await?;
        restart_with(t, &[format!("--peer-crl-file={}", list.display())]).await?;
        expect(
            "no certificate is revoked",
            is_peer_accepted(t, Some(&bad)).await?,
            true,
        )?;
        revoke(t, &[&bad], &list).await?;
        expect(
            "the one revoked",
            is_peer_accepted(t, Some(&bad)).await?,
            false,
        )?;
        expect("another", is_peer_accepted(t, Some(&good)).await?, true)
    })
}

#[test]
fn the_address_check_of_member_certificates_can_be_skipped() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let other_address = issue(t, "elsewhere", &["10.9.8.7"]).await?;
        expect(
            "checked",
            is_peer_accepted(t, Some(&other_address)).await?,
            false,
        )?;
        restart_with(t, &["--peer-skip-client-san-verification".into()]).await?;
        expect(
            "skipped",
            is_peer_accepted(t, Some(&other_address)).await?,
            true,
        )
    })
}

#[test]
fn members_can_present_a_separate_client_certificate() -> Result<()> {
    check_with(&peer_tls(), async |t| {
        let port = Port::reserve()?;
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", port.number())).await?;
        let client_identity = issue(t, "shown", &HERE).await?;
        let server_identity = issue(t, "server", &HERE).await?;
        let mut cluster = t.cluster().await;
        let directory = cluster.directory().to_owned();
        let member = cluster.member(0);
        member.stop().await?;
        let initial = format!(
            "m1={},m2=https://127.0.0.1:{}",
            member.peer_url(),
            port.number()
        );
        member
            .flags_mut()
            .push(format!("--initial-cluster={initial}").into());
        for (number, expected) in ["m1", "shown"].into_iter().enumerate() {
            let data = directory.join(format!("data{number}"));
            cluster
                .member(0)
                .flags_mut()
                .push(format!("--data-dir={}", data.display()).into());
            if expected == "shown" {
                cluster.member(0).flags_mut().extend([
                    format!(
                        "--peer-client-cert-file={}",
                        client_identity.certificate_file.display()
                    )
                    .into(),
                    format!(
                        "--peer-client-key-file={}",
                        client_identity.key_file.display()
                    )
                    .into(),
                ]);
            }
            cluster.member(0).launch()?;
            let ca = cluster.ca().context("an authority")?;
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
            // Connections of the previous member can still be in the queue, although they are closed.
            let client_name = loop {
                ensure!(
                    std::time::Instant::now() < deadline,
                    "no connection as {expected}"
                );
                let handshake = accept_client_name(&listener, ca, &server_identity);
                let limit = std::time::Duration::from_secs(60);
                match tokio::time::timeout(limit, handshake)
                    .await
                    .context("no connection")?
                {
                    Ok(name) => break name,
                    Err(_) => continue,
                }
            };
            cluster.member(0).kill()?;
            expect("name shown", client_name.as_str(), expected)?;
        }
        Ok(())
    })
}

#[test]
fn a_new_certificate_is_used_without_a_restart() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let good = issue(t, "good", &["client"]).await?;
        expect("before", is_served(t, Some(&good)).await?, true)?;
        // Replaces the files of the member by a certificate for another host, which the client must reject.
        let other_host = issue(t, "m1", &["elsewhere.example"]).await?;
        expect(
            "with a certificate of another host",
            is_served(t, Some(&good)).await?,
            false,
        )?;
        ensure!(
            other_host.certificate_file.ends_with("m1.crt"),
            "the file was replaced"
        );
        issue(t, "m1", &["localhost", "127.0.0.1"]).await?;
        expect("after", is_served(t, Some(&good)).await?, true)
    })
}

#[test]
fn peer_connections_use_tls() -> Result<()> {
    let setup = Setup {
        peer_tls: true,
        client_tls: true,
        ..Setup::three()
    };
    check_with(&setup, async |t| {
        for number in 0..20 {
            t.put(put(format!("k{number:02}"), "v")).await?;
        }
        for index in 0..3 {
            let page = t.at(index).await?.unrecorded().range(all()).await?;
            expect("count", page.count, 20)?;
        }
        Ok(())
    })
}

#[test]
fn a_member_generates_its_own_certificate() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut cluster = t.cluster().await;
        let member = cluster.member(0);
        member.stop().await?;
        let url = member.client_url().replace("http://", "https://");
        member
            .flags_mut()
            .push(format!("--listen-client-urls={url}").into());
        member
            .flags_mut()
            .push(format!("--advertise-client-urls={url}").into());
        member.flags_mut().push("--auto-tls".into());
        member
            .flags_mut()
            .push("--self-signed-cert-validity=3".into());
        member.start().await?;
        let certificate =
            std::fs::read_to_string(member.data_dir().join("fixtures/client/cert.pem"))?;
        expect("years", validity_days(&certificate)? / 365, 3)?;
        let files = std::fs::read_dir(member.data_dir().join("fixtures/client"))?.count();
        expect("files made", files, 2)?;
        let plaintext_connection = metastore_harness::connect(&url.replace("https", "http")).await;
        let is_rejected = match plaintext_connection {
            Err(_) => true,
            Ok(channel) => Clients::new(channel).kv.range(get("a")).await.is_err(),
        };
        expect("a client without TLS is refused", is_rejected, true)
    })
}
