//! Checks whether a member presents a trusted certificate and accepts a given client certificate.
//! The operator probes the members in this way before it moves on in enabling TLS, rotating a CA or
//! changing the issuer. The module also builds the TLS configuration for the operator's other
//! connections.
//!
//! A probe is a TLS handshake followed by an HTTP request. In TLS 1.3 the client completes the
//! handshake before the server has checked the client's certificate, so only a response confirms
//! it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metastore_plan::certificates::ca_rotation::TlsProbeResult;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{ClientConfig, Error, RootCertStore};

use super::issue::PemKeyPair;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A TLS client with certain trusted CAs and one certificate.
pub(crate) struct TlsProber(TlsConnector);

/// Returns the same cryptography provider that tonic and kube use.
#[allow(
    deprecated,
    reason = "rustls prefers aws-lc-rs, which would be a second library for cryptography"
)]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

pub(crate) fn host_and_port(url: &str) -> &str {
    url.rsplit("://").next().unwrap_or(url)
}

/// Returns whether `pair` is usable at this time: its key matches its first certificate, which `ca`
/// itself has issued.
pub(crate) fn is_valid_pair(pair: &PemKeyPair, ca: &str, now: SystemTime) -> bool {
    TlsProber::new(ca, pair).is_ok() && check_issuer(&pair.certificate, ca, now).is_ok()
}

fn check_issuer(certificate: &str, ca: &str, now: SystemTime) -> Result<(), Error> {
    let chain = certificates(certificate)?;
    let first = chain.first().ok_or(Error::NoCertificatesPresented)?;
    let since = now.duration_since(SystemTime::UNIX_EPOCH);
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(first)?,
        &root_store(ca)?,
        &[],
        UnixTime::since_unix_epoch(since.unwrap_or_default()),
        provider().signature_verification_algorithms.all,
    )
}

impl TlsProber {
    /// Creates a prober that presents `pair` and trusts only the CAs in `ca_bundle`. Fails if the
    /// key of `pair` does not match its certificate.
    pub(crate) fn new(ca_bundle: &str, pair: &PemKeyPair) -> Result<Self, Error> {
        let config = client_config(ca_bundle, &pair.certificate, &pair.key)?;
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    /// Requests the version from the HTTP server at `address`, a host and a port.
    pub(crate) async fn probe(&self, address: &str) -> TlsProbeResult {
        let Ok(Ok(socket)) = timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await else {
            return TlsProbeResult::NoResponse;
        };
        match timeout(PROBE_TIMEOUT, self.send_request(address, socket)).await {
            Ok(Ok(true)) => TlsProbeResult::Accepted,
            Ok(_) => TlsProbeResult::Rejected,
            Err(_) => TlsProbeResult::NoResponse,
        }
    }

    /// Makes the handshake and sends the request. Returns whether the server has responded.
    async fn send_request(&self, address: &str, socket: TcpStream) -> io::Result<bool> {
        let host = address.split(':').next().unwrap_or_default().to_owned();
        let request = format!("GET /version HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let mut stream = self.0.connect(name, socket).await?;
        stream.write_all(request.as_bytes()).await?;
        Ok(stream.read(&mut [0; 1]).await? > 0)
    }
}

/// Returns the configuration of a client that trusts only the CAs in `ca_bundle`. Fails if the key
/// does not match the certificate.
pub(crate) fn client_config(
    ca_bundle: &str,
    certificate: &str,
    key: &str,
) -> Result<ClientConfig, Error> {
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(pem_error)?;
    ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(root_store(ca_bundle)?)
        .with_client_auth_cert(certificates(certificate)?, key)
}

fn root_store(ca_bundle: &str) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for ca in certificates(ca_bundle)? {
        roots.add(ca)?;
    }
    Ok(roots)
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes());
    certificates.collect::<Result<_, _>>().map_err(pem_error)
}

fn pem_error(error: tokio_rustls::rustls::pki_types::pem::Error) -> Error {
    Error::General(error.to_string())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::ServerConfig;
    use tokio_rustls::rustls::server::WebPkiClientVerifier;

    use metastore_plan::certificates::ca_rotation::RotationPhase;

    use super::super::issue::{self, Subject};
    use super::*;
    use crate::stopped_clock::stop_clock;
    use crate::testing::client_ca;
    use TlsProbeResult::{Accepted, NoResponse, Rejected};

    fn leaf(ca: &PemKeyPair) -> PemKeyPair {
        let subject = Subject {
            common_name: "orders",
            names: &["localhost".to_owned()],
            lifetime: Duration::from_secs(3600),
        };
        issue::issue_leaf(subject, ca, SystemTime::now()).unwrap()
    }

    fn new_ca(name: &str) -> PemKeyPair {
        issue::issue_ca(name, SystemTime::now()).unwrap()
    }

    /// Starts a server that presents a certificate chain and trusts some CAs. Returns its address.
    async fn member(chain: &str, key: &str, trusted: &[&PemKeyPair]) -> String {
        let trusted: String = trusted.iter().map(|ca| ca.certificate.as_str()).collect();
        let ca_bundle = root_store(&trusted).unwrap();
        let provider = Arc::new(provider());
        let clients =
            WebPkiClientVerifier::builder_with_provider(ca_bundle.into(), provider.clone());
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap);
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients.build().unwrap())
            .with_single_cert(chain.collect(), key)
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                // A rejected client receives an alert.
                let Ok(mut stream) = acceptor.accept(socket).await else {
                    continue;
                };
                if stream.read(&mut [0; 512]).await.is_ok() {
                    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
                    stream.shutdown().await.unwrap();
                }
            }
        });
        format!("localhost:{port}")
    }

    #[tokio::test]
    async fn distinguishes_accepted_rejected_and_unreachable() {
        let _clock = stop_clock();
        let (current, next) = (new_ca("current"), new_ca("next"));
        let pair = leaf(&current);
        let trusting_one = member(&pair.certificate, &pair.key, &[&current]).await;
        let trusting_both = member(&pair.certificate, &pair.key, &[&current, &next]).await;
        let prober =
            |issuer: &PemKeyPair| TlsProber::new(&current.certificate, &leaf(issuer)).unwrap();
        assert_eq!(prober(&current).probe(&trusting_one).await, Accepted);
        assert_eq!(prober(&next).probe(&trusting_one).await, Rejected);
        assert_eq!(prober(&next).probe(&trusting_both).await, Accepted);

        let trusting_next = TlsProber::new(&next.certificate, &leaf(&current)).unwrap();
        assert_eq!(trusting_next.probe(&trusting_both).await, Rejected);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let closed = listener.local_addr().unwrap().to_string();
        drop(listener);
        assert_eq!(prober(&current).probe(&closed).await, NoResponse);
    }

    #[tokio::test]
    async fn a_client_that_trusts_only_the_former_ca_accepts_members_of_its_successor() {
        let _clock = stop_clock();
        let (former, successor) = (new_ca("former"), new_ca("successor"));
        let pair = leaf(&successor);
        let bridge = issue::cross_sign(&former, &successor, SystemTime::now()).unwrap();
        let trusted = [&former, &successor];
        let cross_signed = member(
            &format!("{}{bridge}", pair.certificate),
            &pair.key,
            &trusted,
        )
        .await;
        let without_bridge = member(&pair.certificate, &pair.key, &trusted).await;
        let client = TlsProber::new(&former.certificate, &leaf(&former)).unwrap();
        assert_eq!(client.probe(&cross_signed).await, Accepted);
        assert_eq!(client.probe(&without_bridge).await, Rejected);
    }

    #[tokio::test]
    async fn a_client_that_trusts_only_the_first_ca_accepts_members_of_the_next_three() {
        let _clock = stop_clock();
        let mut now = SystemTime::now();
        let mut ca = client_ca(now);
        let first = ca.signer.clone();
        let client = TlsProber::new(&first.certificate, &leaf(&first)).unwrap();
        let mut results = Vec::new();
        for _ in 0..4 {
            // The names of CAs contain their creation time.
            now += Duration::from_secs(1);
            for phase in [
                RotationPhase::TrustBoth,
                RotationPhase::ReissueCertificates,
                RotationPhase::TrustNewOnly,
                RotationPhase::Stable,
            ] {
                ca = ca.with_phase(phase, None, now).unwrap();
            }
            let pair = leaf(&ca.signer);
            let chain = ca.chain(&pair.certificate);
            let address = member(&chain, &pair.key, &[&first, &ca.signer]).await;
            results.push(client.probe(&address).await);
        }
        assert_eq!(results.pop(), Some(Rejected));
        assert_eq!(results, [Accepted; 3]);
    }
}
