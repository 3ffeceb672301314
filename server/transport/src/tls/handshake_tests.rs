//! Tests handshakes between client and server, with the files of a small CA.

mod clients;
mod members;
mod options;

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, pem};
use metastore_harness::{CertificateAuthority, Identity};
use rustls::{ClientConfig, ProtocolVersion, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_rustls::TlsConnector;

use super::{PeerClientTls, ServerTls, TlsOptions, handshake_text};

const HERE: &[&str] = &["localhost", "127.0.0.1"];
const UNKNOWN_CA: &str = "x509: certificate signed by unknown authority";

/// A directory with a CA, and a server whose certificate it has signed.
struct TestPki {
    directory: TempDir,
    ca: CertificateAuthority,
    server: Identity,
}

impl TestPki {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let ca = CertificateAuthority::generate(directory.path()).expect("a CA");
        Self {
            server: ca.issue("server", HERE).expect("issued"),
            directory,
            ca,
        }
    }

    fn issue(&self, name: &str, hosts: &[&str]) -> Identity {
        self.ca.issue(name, hosts).expect("issued")
    }

    /// Returns the server's options without client certificates.
    fn options(&self) -> TlsOptions {
        presenting(&self.server)
    }

    /// Returns the server's options with mandatory client certificates.
    fn mutual(&self) -> TlsOptions {
        TlsOptions {
            trusted_ca_file: Some(self.ca.file()),
            ..self.options()
        }
    }

    fn serve(&self, options: &TlsOptions) -> ServerTls {
        ServerTls::open("test", options, &[], self.directory.path()).expect("TLS of the server")
    }

    fn open_error(&self, options: &TlsOptions) -> String {
        let result = ServerTls::open("test", options, &[], self.directory.path());
        result.err().expect("an error").to_string()
    }

    /// Performs a handshake from the loopback address, as a client that trusts this CA.
    async fn connect(&self, server: &ServerTls, identity: Option<&Identity>) -> HandshakeResult {
        handshake(server, client(&self.ca, identity), "127.0.0.1").await
    }
}

fn presenting(identity: &Identity) -> TlsOptions {
    TlsOptions {
        cert_file: Some(identity.certificate_file.clone()),
        key_file: Some(identity.key_file.clone()),
        ..TlsOptions::default()
    }
}

fn dialer(options: &TlsOptions) -> PeerClientTls {
    PeerClientTls::open(options).expect("TLS of the client")
}

/// Returns a client that trusts `ca` and presents `identity`.
fn client(ca: &CertificateAuthority, identity: Option<&Identity>) -> ClientConfig {
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM");
    let mut roots = RootCertStore::empty();
    roots.add(certificate(ca.pem())).expect("a CA");
    let provider = Arc::new(super::cipher::provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots);
    let Some(identity) = identity else {
        return builder.with_no_client_auth();
    };
    let chain = vec![certificate(&identity.certificate)];
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).expect("a key");
    builder.with_client_auth_cert(chain, key).expect("a pair")
}

type HandshakeResult = Result<ProtocolVersion, String>;

/// Performs a handshake and sends one byte in each direction. Returns the server's result.
async fn handshake(server: &ServerTls, client: ClientConfig, remote: &str) -> HandshakeResult {
    let (server_stream, client_stream) = tokio::io::duplex(1 << 16);
    let connector = TlsConnector::from(Arc::new(client));
    let connecting = tokio::spawn(async move {
        let mut stream = connector
            .connect("localhost".try_into().expect("a name"), client_stream)
            .await?;
        stream.write_all(b"x").await?;
        stream.read_u8().await
    });
    let accepted = accept(server, server_stream, remote).await;
    let connected = connecting.await.expect("no panic");
    match (accepted, connected) {
        (Ok(version), Ok(_)) => Ok(version),
        (Err(error), _) => Err(handshake_text(&error)),
        (Ok(_), Err(error)) => Err(format!("client: {error}")),
    }
}

async fn accept(
    server: &ServerTls,
    socket: DuplexStream,
    remote: &str,
) -> io::Result<ProtocolVersion> {
    let remote = format!("{remote}:1").parse().expect("an address");
    let mut stream = server
        .accept(super::EndpointKind::Peer, socket, remote)
        .await?;
    stream.read_u8().await?;
    stream.write_all(b"y").await?;
    stream.shutdown().await?;
    let (_, connection) = stream.get_ref();
    Ok(connection.protocol_version().expect("a finished handshake"))
}

/// Connects one member to another. Returns the connecting member's error.
async fn join(server: &ServerTls, dialer: &PeerClientTls, host: &str) -> Result<(), String> {
    let (server_stream, client_stream) = tokio::io::duplex(1 << 16);
    let dialer = dialer.clone();
    let host = host.to_owned();
    let connecting = tokio::spawn(async move {
        let mut stream = dialer.connect(&host, client_stream).await?;
        stream.write_all(b"x").await?;
        stream.read_u8().await
    });
    let _ = accept(server, server_stream, "127.0.0.1").await;
    let connected = connecting.await.expect("no panic");
    connected.map(drop).map_err(|error| handshake_text(&error))
}

/// Writes a certificate of `content`, which signs itself unless there is an issuer.
fn write_identity(
    directory: &Path,
    content: &CertificateContent,
    issuer: Option<&CertificateKey>,
) -> Identity {
    let key = CertificateKey::generate(KeyType::P256).expect("a key");
    let issuer = issuer.unwrap_or(&key);
    let certificate = content.sign(&key, "issuer", issuer).expect("signed");
    let identity = Identity {
        certificate: pem("CERTIFICATE", &certificate),
        key: pem("PRIVATE KEY", &key.pkcs8().expect("a key")),
        certificate_file: directory.join(format!("{}.crt", content.name)),
        key_file: directory.join(format!("{}.key", content.name)),
        serial: 0,
    };
    fs::write(&identity.certificate_file, &identity.certificate).expect("written");
    fs::write(&identity.key_file, &identity.key).expect("written");
    identity
}
