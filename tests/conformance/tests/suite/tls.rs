//! TLS on client and peer ports.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{
    CertificateAuthority, Clients, Identity, Port, TlsClientOptions, TlsResponse,
    accept_client_name, connect_tls, get_over_tls, validity_days,
};
use metastore_proto::requests::{all, get, put};
use rustls::version::{TLS12, TLS13};
use rustls::{ALL_VERSIONS, SupportedProtocolVersion};

use Listener::{Client, Peer};

/// The hosts from which the test connects.
const HERE: [&str; 2] = ["localhost", "127.0.0.1"];

/// The port under test.
#[derive(Clone, Copy)]
enum Listener {
    Client,
    Peer,
}

impl Listener {
    /// Returns a single member with TLS on this port.
    fn setup(self) -> Setup {
        Setup {
            client_tls: matches!(self, Client),
            peer_tls: matches!(self, Peer),
            ..Setup::single()
        }
    }

    /// Issues a certificate that this port accepts by default. Only a peer's must name its address.
    async fn issue(self, t: &Session, name: &str) -> Result<Identity> {
        match self {
            Client => issue(t, name, &["client"]).await,
            Peer => issue(t, name, &HERE).await,
        }
    }

    /// Returns whether a request with this certificate succeeds.
    async fn accepts(self, t: &Session, identity: Option<&Identity>) -> Result<bool> {
        let cluster = t.cluster().await;
        let (ca, member) = (cluster.ca().context("a CA")?, &cluster.members()[0]);
        Ok(match self {
            Client => match connect_tls(member.client_url(), ca, identity).await {
                Err(_) => false,
                Ok(channel) => Clients::new(channel).kv.range(get("a")).await.is_ok(),
            },
            Peer => {
                let options = TlsClientOptions::new(ca, identity);
                let response = get_over_tls(member.peer_url(), "/version", options).await;
                response.is_ok()
            }
        })
    }

    async fn expect_only(self, t: &Session, good: &Identity, bad: &Identity) -> Result<()> {
        let accepted = (
            self.accepts(t, Some(good)).await?,
            self.accepts(t, Some(bad)).await?,
        );
        expect("good and bad certificate", accepted, (true, false))
    }

    /// Checks the flags for required client certificates and for the presented one.
    async fn check_certificate_flags(self, t: &Session, flags: Flags) -> Result<()> {
        let accepts = async |identity: Option<&Identity>| self.accepts(t, identity).await;
        let good = self.issue(t, "good").await?;
        let directory = t.cluster().await.directory().join("other");
        let of_unknown_ca = CertificateAuthority::generate(&directory)?.issue("stranger", &HERE)?;
        expect("no certificate", accepts(None).await?, false)?;
        self.expect_only(t, &good, &of_unknown_ca).await?;

        let ca = t.cluster().await.ca().context("a CA")?.file();
        let trusted = |file: &str| format!("{}={file}", flags.ca);
        let client_cert_auth = |is_set: bool| format!("{}={is_set}", flags.client_cert_auth);
        // No client certificate is requested.
        restart_with(t, [trusted(""), client_cert_auth(false)]).await?;
        expect("none requested", accepts(None).await?, true)?;
        // A trusted CA is enough to require a certificate.
        restart_with(t, [trusted(&ca.display().to_string())]).await?;
        expect("a CA, no certificate", accepts(None).await?, false)?;
        expect("a CA and a certificate", accepts(Some(&good)).await?, true)?;
        // The flag requires a certificate, and without a CA all are rejected.
        restart_with(t, [trusted(""), client_cert_auth(true)]).await?;
        expect("a certificate, no CA", accepts(Some(&good)).await?, false)?;
        // The server presents the configured certificate.
        let other = issue(t, "elsewhere", &["elsewhere.example"]).await?;
        let server_flags = [
            format!("{}={}", flags.certificate, other.certificate_file.display()),
            format!("{}={}", flags.key, other.key_file.display()),
            client_cert_auth(false),
        ];
        restart_with(t, server_flags).await?;
        expect("a server with another name", accepts(None).await?, false)
    }

    /// Checks that the revocation list in `flag` is applied and reloaded.
    async fn check_revocation(self, t: &Session, flag: &str) -> Result<()> {
        let (good, bad) = (self.issue(t, "good").await?, self.issue(t, "bad").await?);
        let list = t.cluster().await.directory().join("revoked.crl");
        let revoke = async |revoked: &[&Identity]| {
            let cluster = t.cluster().await;
            cluster.ca().context("a CA")?.revoke(revoked, &list)
        };
        revoke(&[]).await?;
        restart_with(t, [format!("{flag}={}", list.display())]).await?;
        expect("not revoked yet", self.accepts(t, Some(&bad)).await?, true)?;
        revoke(&[&bad]).await?;
        self.expect_only(t, &good, &bad).await?;
        revoke(&[]).await?;
        expect("reinstated", self.accepts(t, Some(&bad)).await?, true)
    }
}

/// The names of a port's flags.
struct Flags {
    ca: &'static str,
    client_cert_auth: &'static str,
    certificate: &'static str,
    key: &'static str,
}

async fn issue(t: &Session, name: &str, hosts: &[&str]) -> Result<Identity> {
    t.cluster().await.ca().context("a CA")?.issue(name, hosts)
}

async fn restart_with(t: &Session, flags: impl IntoIterator<Item: Into<OsString>>) -> Result<()> {
    let mut cluster = t.cluster().await;
    let member = cluster.member(0);
    member.stop().await?;
    member.flags_mut().extend(flags.into_iter().map(Into::into));
    member.start().await
}

/// Connects to the client port with these versions and this cipher suite. Returns `None` if that is rejected.
async fn negotiate(
    t: &Session,
    versions: &[&'static SupportedProtocolVersion],
    suite: Option<&str>,
) -> Result<Option<TlsResponse>> {
    let identity = Client.issue(t, "good").await?;
    let cluster = t.cluster().await;
    let options = TlsClientOptions {
        versions,
        suite,
        ..TlsClientOptions::new(cluster.ca().context("a CA")?, Some(&identity))
    };
    Ok(get_over_tls(t.url(), "/version", options).await.ok())
}

#[test]
fn the_certificate_flags_of_the_client_port_are_applied() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        let flags = Flags {
            ca: "--trusted-ca-file",
            client_cert_auth: "--client-cert-auth",
            certificate: "--cert-file",
            key: "--key-file",
        };
        Client.check_certificate_flags(t, flags).await
    })
}

#[test]
fn members_need_certificates_of_the_ca() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        let flags = Flags {
            ca: "--peer-trusted-ca-file",
            client_cert_auth: "--peer-client-cert-auth",
            certificate: "--peer-cert-file",
            key: "--peer-key-file",
        };
        Peer.check_certificate_flags(t, flags).await
    })
}

#[test]
fn a_client_port_can_accept_tls_and_plaintext() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        let secure = t.url().to_owned();
        let plaintext = secure.replace("https://", "http://");
        restart_with(t, [format!("--listen-client-urls={secure},{plaintext}")]).await?;
        let good = Client.issue(t, "good").await?;
        expect("a certificate", Client.accepts(t, Some(&good)).await?, true)?;
        expect("no certificate", Client.accepts(t, None).await?, false)?;
        let mut clients = Clients::new(metastore_harness::connect(&plaintext).await?);
        clients.kv.range(get("a")).await.context("without TLS")?;
        let response = metastore_harness::get(&plaintext, "/version").await?;
        expect("HTTP without TLS", response.status, 200)
    })
}

#[test]
fn client_certificates_are_limited_to_a_host_name() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        restart_with(t, ["--client-cert-allowed-hostname=allowed.example"]).await?;
        let good = issue(t, "good", &["allowed.example"]).await?;
        let bad = issue(t, "bad", &["other.example"]).await?;
        Client.expect_only(t, &good, &bad).await
    })
}

#[test]
fn the_minimum_and_maximum_tls_version_are_enforced() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        let expect_version = async |offered: &[&'static SupportedProtocolVersion],
                                    expected: Option<&str>| {
            let response = negotiate(t, offered, None).await?;
            let version = response.map(|response| response.version);
            expect(&format!("{offered:?}"), version.as_deref(), expected)
        };
        expect_version(ALL_VERSIONS, Some("TLSv1_3")).await?;
        expect_version(&[&TLS12], Some("TLSv1_2")).await?;
        restart_with(t, ["--tls-min-version=TLS1.3"]).await?;
        expect_version(ALL_VERSIONS, Some("TLSv1_3")).await?;
        expect_version(&[&TLS12], None).await?;
        restart_with(t, ["--tls-min-version=TLS1.2", "--tls-max-version=TLS1.2"]).await?;
        expect_version(ALL_VERSIONS, Some("TLSv1_2")).await?;
        expect_version(&[&TLS13], None).await
    })
}

#[test]
fn only_the_configured_cipher_suites_are_offered() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        let expect_offered = async |suite: &str, is_offered: bool| {
            let response = negotiate(t, &[&TLS12], Some(suite)).await?;
            let negotiated = response.map(|response| response.suite);
            expect(suite, negotiated.as_deref(), is_offered.then_some(suite))
        };
        // HTTP/2 requires the first suite, and Go's server does not start without it.
        let first = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
        let second = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
        expect_offered(second, true).await?;
        restart_with(t, [format!("--cipher-suites={first}")]).await?;
        expect_offered(first, true).await?;
        expect_offered(second, false).await?;
        restart_with(t, [format!("--cipher-suites={first},{second}")]).await?;
        expect_offered(second, true).await?;
        // The suite does not support the certificate's key, so only TLS 1.3 with its own suites is available.
        restart_with(t, ["--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]).await?;
        expect("TLS 1.2", negotiate(t, &[&TLS12], None).await?, None)?;
        negotiate(t, ALL_VERSIONS, None).await?.context("TLS 1.3")?;
        Ok(())
    })
}

#[test]
fn a_revoked_client_is_rejected_after_a_reload_of_the_list() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        Client.check_revocation(t, "--client-crl-file").await
    })
}

#[test]
fn a_revoked_member_is_rejected_after_a_reload_of_the_list() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        Peer.check_revocation(t, "--peer-crl-file").await
    })
}

#[test]
fn a_member_needs_an_allowed_common_name() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        let (good, bad) = (Peer.issue(t, "good").await?, Peer.issue(t, "bad").await?);
        restart_with(t, ["--peer-cert-allowed-cn=other,good"]).await?;
        Peer.expect_only(t, &good, &bad).await
    })
}

#[test]
fn a_member_needs_an_allowed_host_name() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        // The host names do not resolve to the address of the client, but the certificates also contain that address.
        let good = issue(t, "good", &["127.0.0.1", "good.example"]).await?;
        let bad = issue(t, "bad", &["127.0.0.1", "bad.example"]).await?;
        let flag = "--peer-cert-allowed-hostname=other.example,good.example";
        restart_with(t, [flag]).await?;
        Peer.expect_only(t, &good, &bad).await
    })
}

#[test]
fn the_address_check_of_member_certificates_can_be_skipped() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        let elsewhere = issue(t, "elsewhere", &["10.9.8.7"]).await?;
        expect("checked", Peer.accepts(t, Some(&elsewhere)).await?, false)?;
        restart_with(t, ["--peer-skip-client-san-verification"]).await?;
        expect("skipped", Peer.accepts(t, Some(&elsewhere)).await?, true)
    })
}

#[test]
fn members_can_present_a_separate_client_certificate() -> Result<()> {
    check_with(&Peer.setup(), async |t| {
        let port = Port::reserve()?;
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", port.number())).await?;
        let client = Peer.issue(t, "separate").await?;
        let server = Peer.issue(t, "server").await?;
        let mut cluster = t.cluster().await;
        let directory = cluster.directory().to_owned();
        cluster.member(0).stop().await?;
        let (own_url, port) = (cluster.members()[0].peer_url(), port.number());
        let initial_cluster = format!("--initial-cluster=m1={own_url},m2=https://127.0.0.1:{port}");
        let client_flags = vec![
            format!(
                "--peer-client-cert-file={}",
                client.certificate_file.display()
            ),
            format!("--peer-client-key-file={}", client.key_file.display()),
        ];
        // Flags accumulate.
        for (mut flags, expected) in [(vec![initial_cluster], "m1"), (client_flags, "separate")] {
            let data = directory.join(format!("data-{expected}"));
            flags.push(format!("--data-dir={}", data.display()));
            let member = cluster.member(0);
            member.flags_mut().extend(flags.into_iter().map(Into::into));
            member.launch()?;
            let ca = cluster.ca().context("a CA")?;
            // Connections of the previous member can still be in the queue, although they are closed.
            let first_handshake = async {
                loop {
                    if let Ok(name) = accept_client_name(&listener, ca, &server).await {
                        break name;
                    }
                }
            };
            let name = tokio::time::timeout(Duration::from_secs(60), first_handshake).await;
            let name = name.with_context(|| format!("no connection as {expected}"))?;
            cluster.member(0).kill()?;
            expect("the presented name", name.as_str(), expected)?;
        }
        Ok(())
    })
}

#[test]
fn a_new_certificate_is_used_without_a_restart() -> Result<()> {
    check_with(&Client.setup(), async |t| {
        let good = Client.issue(t, "good").await?;
        expect("before", Client.accepts(t, Some(&good)).await?, true)?;
        // Replaces the files of the member by a certificate for another host, which the client must reject.
        let other_host = issue(t, "m1", &["elsewhere.example"]).await?;
        ensure!(other_host.certificate_file.ends_with("m1.crt"));
        expect("another host", Client.accepts(t, Some(&good)).await?, false)?;
        issue(t, "m1", &HERE).await?;
        expect("after", Client.accepts(t, Some(&good)).await?, true)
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
        let url = t.url().replace("http://", "https://");
        let flags = [
            &format!("--listen-client-urls={url}"),
            &format!("--advertise-client-urls={url}"),
            "--auto-tls",
            "--self-signed-cert-validity=3",
        ];
        restart_with(t, flags).await?;
        let data_dir = t.cluster().await.members()[0].data_dir().to_owned();
        let fixtures = data_dir.join("fixtures/client");
        let certificate = std::fs::read_to_string(fixtures.join("cert.pem"))?;
        expect("years", validity_days(&certificate)? / 365, 3)?;
        expect("files", std::fs::read_dir(fixtures)?.count(), 2)?;
        let plaintext_connection = metastore_harness::connect(&url.replace("https", "http")).await;
        let is_rejected = match plaintext_connection {
            Err(_) => true,
            Ok(channel) => Clients::new(channel).kv.range(get("a")).await.is_err(),
        };
        expect("a client without TLS is refused", is_rejected, true)
    })
}
