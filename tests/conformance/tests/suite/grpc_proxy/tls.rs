//! TLS between clients and the proxy, and between the proxy and the members.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::put;
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{CertificateAuthority, Clients, Exit, Identity, Process, connect_tls};

use super::{Proxy, START};

const REQUEST: Duration = Duration::from_secs(60);

/// The members require client certificates.
fn client_tls() -> Setup {
    Setup {
        client_tls: true,
        ..Setup::single()
    }
}

/// Certificates of the cluster's CA.
struct Certificates {
    ca: CertificateAuthority,
    /// The CA of the members.
    cacert: String,
    /// The proxy's certificate for its clients.
    server: Identity,
    /// The proxy's certificate for the members, which must not have a common name.
    without_common_name: Identity,
    client: Identity,
}

impl Certificates {
    async fn issue(t: &Session) -> Result<Self> {
        let cluster = t.cluster().await;
        let issuer = cluster.ca().context("the cluster has a CA")?;
        let cacert = issuer.file().display().to_string();
        // Clients of the proxy have another CA than those of the members.
        let ca = CertificateAuthority::generate(&cluster.directory().join("proxy"))?;
        Ok(Self {
            cacert,
            server: ca.issue("proxy", &["127.0.0.1"])?,
            client: ca.issue("client", &["client"])?,
            without_common_name: issuer.issue("", &["proxy"])?,
            ca,
        })
    }

    /// Flags for the port of the proxy, which requires client certificates.
    fn port(&self) -> Vec<String> {
        vec![
            format!("--cert-file={}", self.server.certificate_file.display()),
            format!("--key-file={}", self.server.key_file.display()),
            format!("--trusted-ca-file={}", self.ca.file().display()),
        ]
    }

    /// Flags for connections to the members.
    fn members(cacert: &str, identity: &Identity) -> Vec<String> {
        vec![
            format!("--cacert={cacert}"),
            format!("--cert={}", identity.certificate_file.display()),
            format!("--key={}", identity.key_file.display()),
        ]
    }

    /// Returns whether the proxy executes a request of a client with this certificate.
    async fn is_served(&self, proxy: &mut Proxy, identity: Option<&Identity>) -> Result<bool> {
        let url = proxy.url().replace("http://", "https://");
        let request = async {
            let Ok(channel) = connect_tls(&url, &self.ca, identity).await else {
                return false;
            };
            Clients::new(channel).kv.put(put("a", "1")).await.is_ok()
        };
        // The proxy of etcd lets clients wait while it rejects the members.
        let is_rejection = |line: &str| line.contains("certificate signed by unknown authority");
        tokio::select! {
            is_served = request => Ok(is_served),
            is_rejection = proxy.process.wait_for_line(is_rejection, REQUEST) => is_rejection.map(|_| false),
        }
    }
}

#[test]
fn clients_of_the_proxy_need_a_certificate_of_its_ca() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let certificates = Certificates::issue(t).await?;
        let members =
            Certificates::members(&certificates.cacert, &certificates.without_common_name);
        let mut proxy = Proxy::start(t, &[certificates.port(), members].concat()).await?;
        for (description, identity, expected) in [
            (
                "a certificate of the proxy's CA",
                Some(&certificates.client),
                true,
            ),
            ("no certificate", None, false),
            (
                "a certificate of the members' CA",
                Some(&certificates.without_common_name),
                false,
            ),
        ] {
            expect(
                description,
                certificates.is_served(&mut proxy, identity).await?,
                expected,
            )?;
        }
        Ok(())
    })
}

#[test]
fn the_proxy_verifies_the_members() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let certificates = Certificates::issue(t).await?;
        let other_ca = certificates.ca.file().display().to_string();
        let flags = Certificates::members(&other_ca, &certificates.without_common_name);
        let skip = vec!["--insecure-skip-tls-verify".to_owned()];
        for (description, flags, expected) in [
            ("the wrong CA", flags.clone(), false),
            (
                "the wrong CA without verification",
                [flags, skip].concat(),
                true,
            ),
        ] {
            let mut proxy = Proxy::start(t, &[certificates.port(), flags].concat()).await?;
            let is_served = certificates
                .is_served(&mut proxy, Some(&certificates.client))
                .await?;
            expect(description, is_served, expected)?;
        }
        Ok(())
    })
}

#[test]
fn the_certificate_for_the_members_must_not_name_a_user() -> Result<()> {
    check_with(&client_tls(), async |t| {
        let certificates = Certificates::issue(t).await?;
        let cluster = t.cluster().await;
        let mut command = Command::new(cluster.target().binary()?);
        command
            .args(["grpc-proxy", "start", "--listen-addr=127.0.0.1:0"])
            .args(Certificates::members(
                &certificates.cacert,
                &certificates.client,
            ));
        let log = cluster.directory().join("proxy-named.log");
        let mut process = Process::spawn("gRPC proxy", &mut command, &log)?;
        expect("exit", process.wait(START).await?, Exit::Code(1))?;
        let output = process.tail(20);
        let reason = "cert has non empty Common Name (client)";
        ensure!(output.contains(reason), "{output}");
        Ok(())
    })
}
