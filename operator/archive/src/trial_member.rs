//! Starts a temporary member from a backup, so that `verify` can request its hash. The member is a
//! child process that listens only on the loopback address. Its client port requires a certificate
//! that is made for this member. Its peer port has no TLS.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};
use tonic::transport::ClientTlsConfig;

use crate::member::{Member, tls_config};
use crate::metastore::{BINARY, restore};

const CLIENTS: &str = "https://127.0.0.1:2379";
const PEERS: &str = "http://127.0.0.1:2380";
/// Timeout for a member to open its data.
const START_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The temporary member. It is stopped when this value is dropped.
pub(crate) struct TrialMember {
    pub(crate) member: Member,
    _process: Child,
}

impl TrialMember {
    /// Restores a backup and starts a member with it. All files are in the directory `scratch`.
    pub(crate) async fn start(backup: &Path, scratch: &Path) -> anyhow::Result<Self> {
        let data = scratch.join("trial");
        let flags = [
            "--name=trial".to_owned(),
            format!("--initial-cluster=trial={PEERS}"),
            format!("--initial-advertise-peer-urls={PEERS}"),
        ];
        restore(backup, &data, &flags).await?;
        make_certificates(scratch).context("creating certificates for the temporary member")?;

        let process = Command::new(BINARY)
            .args(flags)
            .args(serving_flags(scratch))
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("starting metastore")?;
        wait_ready(process, scratch).await
    }
}

/// Returns the flags that only the member needs, and the restore does not.
fn serving_flags(scratch: &Path) -> Vec<String> {
    let file = |flag: &str, name: &str| format!("--{flag}={}", scratch.join(name).display());
    vec![
        file("data-dir", "trial"),
        format!("--listen-peer-urls={PEERS}"),
        format!("--listen-client-urls={CLIENTS}"),
        format!("--advertise-client-urls={CLIENTS}"),
        file("cert-file", "tls.crt"),
        file("key-file", "tls.key"),
        file("trusted-ca-file", "ca.crt"),
        "--client-cert-auth=true".to_owned(),
        "--log-level=warn".to_owned(),
    ]
}

/// Waits until the member serves. It fails if the process exits, or does not serve in time.
async fn wait_ready(mut process: Child, scratch: &Path) -> anyhow::Result<TrialMember> {
    let tls = tls_config(scratch)?.domain_name("localhost");
    let started = Instant::now();
    loop {
        let error = match connect_if_leader(&tls).await {
            Ok(member) => {
                return Ok(TrialMember {
                    member,
                    _process: process,
                });
            }
            Err(error) => error,
        };

        if let Some(status) = process.try_wait()? {
            bail!("the restored member does not start: {status}");
        }
        ensure!(
            started.elapsed() < START_TIMEOUT,
            "the restored member does not respond: {error:#}"
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns a connection to the member if it has elected itself the leader already. `catch_up` is a
/// linearizable request, which succeeds only then.
async fn connect_if_leader(tls: &ClientTlsConfig) -> anyhow::Result<Member> {
    let (member, _) = Member::connect(CLIENTS, Some(tls)).await?;
    member.catch_up().await?;
    Ok(member)
}

/// Creates a CA, and one certificate that both the member and its client use. Its common name is
/// root, which the member requires if the backup has authentication enabled.
pub(crate) fn make_certificates(directory: &Path) -> anyhow::Result<()> {
    let ca_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    fs::write(directory.join("ca.crt"), ca.self_signed(&ca_key)?.pem())?;

    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut leaf = CertificateParams::new(["localhost".to_owned()])?;
    leaf.distinguished_name = DistinguishedName::new();
    leaf.distinguished_name.push(DnType::CommonName, "root");
    leaf.use_authority_key_identifier_extension = true;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let issuer = Issuer::new(ca, ca_key);
    fs::write(
        directory.join("tls.crt"),
        leaf.signed_by(&key, &issuer)?.pem(),
    )?;
    fs::write(directory.join("tls.key"), key.serialize_pem())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::crypto::ring;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio_rustls::rustls::server::WebPkiClientVerifier;
    use tokio_rustls::rustls::{RootCertStore, ServerConfig};
    use tonic::transport::{Certificate, Identity};

    use super::*;
    use crate::stopped_clock::stop_clock;

    /// Returns the value of a flag of the member.
    fn flag(scratch: &Path, name: &str) -> String {
        let prefix = format!("--{name}=");
        let flags = serving_flags(scratch);
        let value = flags.iter().find_map(|flag| flag.strip_prefix(&prefix));
        value.expect(name).to_owned()
    }

    /// Returns the TLS side of a client port that uses the files which the member's flags name.
    fn client_port(scratch: &Path) -> TlsAcceptor {
        let certificate = CertificateDer::from_pem_file(flag(scratch, "cert-file")).unwrap();
        let key = PrivateKeyDer::from_pem_file(flag(scratch, "key-file")).unwrap();
        let ca = CertificateDer::from_pem_file(flag(scratch, "trusted-ca-file")).unwrap();
        let mut trusted = RootCertStore::empty();
        trusted.add(ca).unwrap();

        #[allow(deprecated, reason = "tonic uses ring, too")]
        let provider = Arc::new(ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(trusted.into(), provider.clone());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients.build().unwrap())
            .with_single_cert(vec![certificate], key)
            .unwrap();
        TlsAcceptor::from(Arc::new(config))
    }

    /// Returns whether a client completes the TLS handshake with the port.
    async fn is_accepted(port: &TlsAcceptor, client: ClientTlsConfig) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let client = client.domain_name("localhost");

        let handshake = async move {
            let (socket, _) = listener.accept().await.unwrap();
            port.accept(socket).await.is_ok()
        };
        // The client always fails in the end, because the port answers no request.
        let (is_accepted, _) = tokio::join!(handshake, Member::connect(&url, Some(&client)));
        is_accepted
    }

    #[test]
    fn both_ports_are_on_loopback_and_the_client_port_requires_a_certificate() {
        let flag = |name| flag(Path::new("/scratch"), name);
        assert_eq!(flag("listen-peer-urls"), "http://127.0.0.1:2380");
        assert_eq!(flag("listen-client-urls"), "https://127.0.0.1:2379");
        assert_eq!(flag("client-cert-auth"), "true");
    }

    #[tokio::test]
    async fn the_ca_of_a_trial_member_admits_only_its_own_client() {
        let _clock = stop_clock();
        let own = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        make_certificates(own.path()).unwrap();
        make_certificates(other.path()).unwrap();
        let port = client_port(own.path());

        assert!(is_accepted(&port, tls_config(own.path()).unwrap()).await);

        let ca = Certificate::from_pem(fs::read(own.path().join("ca.crt")).unwrap());
        let anonymous = ClientTlsConfig::new().ca_certificate(ca);
        assert!(!is_accepted(&port, anonymous.clone()).await);

        let read_other = |name: &str| fs::read(other.path().join(name)).unwrap();
        let stranger = Identity::from_pem(read_other("tls.crt"), read_other("tls.key"));
        assert!(!is_accepted(&port, anonymous.identity(stranger)).await);
    }
}
