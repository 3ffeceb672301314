//! TLS connections whose versions, cipher suites and certificates are set by the test.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme,
    SupportedProtocolVersion,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{
    CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::http::{self, HttpResponse};
use crate::tls::{CertificateAuthority, Identity};

#[derive(Clone, Copy, Debug)]
pub struct TlsClientOptions<'a> {
    /// The trusted CA; without it any certificate is accepted.
    pub ca: Option<&'a CertificateAuthority>,
    /// The certificate that the client presents.
    pub identity: Option<&'a Identity>,
    pub versions: &'a [&'static SupportedProtocolVersion],
    /// The only cipher suite of TLS 1.2 that is offered, such as `TLS_ECDHE_...`; `None` for all.
    pub suite: Option<&'a str>,
}

impl<'a> TlsClientOptions<'a> {
    /// Supports all versions, and trusts servers with a certificate of `ca`.
    pub fn new(ca: &'a CertificateAuthority, identity: Option<&'a Identity>) -> Self {
        Self {
            ca: Some(ca),
            identity,
            versions: rustls::ALL_VERSIONS,
            suite: None,
        }
    }
}

/// The result of a request over TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsResponse {
    /// The negotiated version, such as `TLSv1_3`.
    pub version: String,
    /// The negotiated cipher suite, such as `TLS13_AES_256_GCM_SHA384`.
    pub suite: String,
    pub status_line: String,
}

/// Connects to `url` (`https://127.0.0.1:<port>`) and requests `path`. Fails if the client or the server rejects the
/// connection, during or after the handshake.
pub async fn get_over_tls(
    url: &str,
    path: &str,
    options: TlsClientOptions<'_>,
) -> Result<TlsResponse> {
    let address = url.trim_start_matches("https://");
    let mut stream = connect(url, client_config(options)?).await?;
    let head = format!("GET {path} HTTP/1.1\r\nHost: {address}");
    let response = exchange_over(&mut stream, &head).await?;
    let response = response.lines().next().unwrap_or_default().to_owned();
    let connection = stream.get_ref().1;
    let version = connection.protocol_version().context("a version")?;
    let suite = connection.negotiated_cipher_suite().context("a suite")?;
    Ok(TlsResponse {
        version: format!("{version:?}"),
        suite: format!("{:?}", suite.suite()),
        status_line: response,
    })
}

/// Sends the request line and the headers of `head` to `url`, with TLS if it is `https`. Returns the
/// whole response, and fails without one.
pub async fn exchange(url: &str, head: &str, options: TlsClientOptions<'_>) -> Result<String> {
    match url.strip_prefix("http://") {
        Some(address) => exchange_over(TcpStream::connect(address).await?, head).await,
        None => exchange_over(connect(url, client_config(options)?).await?, head).await,
    }
}

async fn exchange_over(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    head: &str,
) -> Result<String> {
    let request = format!("{head}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;

    let mut response = Vec::new();
    // The member does not have to close the connection properly.
    let read = stream.read_to_end(&mut response).await;
    ensure!(!response.is_empty(), "refused: {read:?}");
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Connects like [`get_over_tls`], sends `bytes` and closes the sending side. Returns all received bytes.
pub async fn send(url: &str, bytes: &[u8], options: TlsClientOptions<'_>) -> Result<Vec<u8>> {
    let mut stream = connect(url, client_config(options)?).await?;
    // The server can close the connection before it has read everything.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    let mut response = Vec::new();
    // The server does not have to close the connection properly.
    let _ = stream.read_to_end(&mut response).await;
    Ok(response)
}

/// Requests `path` over HTTP/2 and TLS.
pub async fn get_over_http2(
    url: &str,
    path: &str,
    options: TlsClientOptions<'_>,
) -> Result<HttpResponse> {
    let mut config = client_config(options)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    http::over_http2(connect(url, config).await?, url, path).await
}

async fn connect(url: &str, config: ClientConfig) -> Result<TlsStream<TcpStream>> {
    let socket = TcpStream::connect(url.trim_start_matches("https://")).await?;
    let name = ServerName::try_from("127.0.0.1").context("a name")?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(connector.connect(name, socket).await?)
}

/// Returns the cryptography that MetaStore uses, too.
pub fn provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// Accepts one connection as a server that presents `identity` and requires a client certificate of `ca`. Returns the
/// common name of the client's certificate.
pub async fn accept_client_name(
    listener: &TcpListener,
    ca: &CertificateAuthority,
    identity: &Identity,
) -> Result<String> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots(ca)?), Arc::new(provider()));
    let config = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.build()?)
        .with_cert_resolver(certificate_resolver(identity, &provider())?);
    let (socket, _) = listener.accept().await?;
    let stream = TlsAcceptor::from(Arc::new(config)).accept(socket).await?;
    let certificates = stream.get_ref().1.peer_certificates();
    common_name(
        certificates
            .and_then(<[_]>::first)
            .context("a certificate")?,
    )
}

/// Accepts connections as a server that presents `identity`, until a client has accepted or rejected the certificate.
/// Returns whether it was accepted.
pub async fn is_accepted(listener: &TcpListener, identity: &Identity) -> Result<bool> {
    let config = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(certificate_resolver(identity, &provider())?);
    let acceptor = TlsAcceptor::from(Arc::new(config));
    loop {
        let (socket, _) = listener.accept().await?;
        match acceptor.accept(socket).await {
            Ok(_) => return Ok(true),
            Err(error) => {
                let error = error.get_ref().and_then(|error| error.downcast_ref());
                // Other errors are connections that the client has closed.
                if let Some(rustls::Error::AlertReceived(_)) = error {
                    return Ok(false);
                }
            }
        }
    }
}

/// Returns the encoded certificate that the server at `url` presents.
pub async fn server_certificate(url: &str, identity: &Identity) -> Result<Vec<u8>> {
    let options = TlsClientOptions {
        ca: None,
        identity: Some(identity),
        versions: rustls::ALL_VERSIONS,
        suite: None,
    };
    let stream = connect(url, client_config(options)?).await?;
    let certificates = stream.get_ref().1.peer_certificates();
    let leaf = certificates
        .and_then(<[_]>::first)
        .context("a certificate")?;
    Ok(leaf.to_vec())
}

pub fn common_name(certificate: &[u8]) -> Result<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate)?;
    let name = parsed.subject().iter_common_name().next();
    Ok(name.context("a name")?.as_str()?.to_owned())
}

/// Returns for how many days a PEM certificate is valid.
pub fn validity_days(certificate: &str) -> Result<i64> {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes())?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&der)?;
    let validity = parsed.validity();
    Ok((validity.not_after.timestamp() - validity.not_before.timestamp()) / 86_400)
}

fn roots(ca: &CertificateAuthority) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.pem().as_bytes())?)?;
    Ok(roots)
}

/// Returns a resolver for a certificate that rustls itself would not check or accept.
fn certificate_resolver(
    identity: &Identity,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>> {
    let chain = CertificateDer::pem_slice_iter(identity.certificate.as_bytes());
    let chain = chain.collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes())?;
    let key = provider.key_provider.load_private_key(key)?;
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

fn client_config(options: TlsClientOptions<'_>) -> Result<ClientConfig> {
    let mut provider = self::provider();
    if let Some(expected) = options.suite {
        let is_expected =
            |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()) == expected;
        provider.cipher_suites.retain(is_expected);
    }
    let provider = Arc::new(provider);
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(options.versions)?;
    let builder = match options.ca {
        Some(ca) => builder.with_root_certificates(roots(ca)?),
        None => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAnyServer(provider.clone()))),
    };
    Ok(match options.identity {
        Some(identity) => {
            builder.with_client_cert_resolver(certificate_resolver(identity, &provider)?)
        }
        None => builder.with_no_client_auth(),
    })
}

/// Trusts every server, for certificates that members generate.
#[derive(Debug)]
struct AcceptAnyServer(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        // rustls does not parse certificates of version 1.
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|_| rustls::CertificateError::BadEncoding)?;
        let key = SubjectPublicKeyInfoDer::from(parsed.public_key().raw);
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
