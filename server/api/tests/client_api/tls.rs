//! Tests TLS on the client port, replacing certificates while it is open, and Unix domain sockets.

use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use metastore_api::{Listener, TlsSource};
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::Endpoint;

use crate::fixture::TestServer;

struct Exchangeable(Mutex<Arc<ServerConfig>>);

impl TlsSource for Exchangeable {
    fn config(&self) -> Arc<ServerConfig> {
        self.0.lock().clone()
    }

    fn common_name(&self, _: &CertificateDer<'_>) -> Option<String> {
        None
    }
}

/// Accepts connections without TLS as well.
struct Optional(Arc<ServerConfig>);

impl TlsSource for Optional {
    fn config(&self) -> Arc<ServerConfig> {
        self.0.clone()
    }

    fn common_name(&self, _: &CertificateDer<'_>) -> Option<String> {
        None
    }

    fn accepts_plaintext(&self) -> bool {
        true
    }
}

fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

fn certificate() -> (Arc<ServerConfig>, CertificateDer<'static>) {
    let generated =
        rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("certificate");
    let certificate = generated.cert.der().clone();
    let key = PrivateKeyDer::try_from(generated.signing_key.serialize_der()).expect("key");
    let builder = ServerConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth();
    let mut config = builder
        .with_single_cert(vec![certificate.clone()], key)
        .expect("fits");
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    (Arc::new(config), certificate)
}

async fn connect(
    address: std::net::SocketAddr,
    trusted: CertificateDer<'static>,
    protocol: &[u8],
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted).expect("root");
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .expect("versions");
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("localhost").expect("name");
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
}

fn one_key() -> RangeRequest {
    RangeRequest {
        key: "a".into(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_tls_and_reloads_certificates() {
    let (config, certificate_one) = certificate();
    let tls = Arc::new(Exchangeable(Mutex::new(config)));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
    let address = listener.local_addr().expect("address");
    let server = TestServer::start_on(Listener::Tcp(listener), Some(tls.clone())).await;

    let trusted = certificate_one.clone();
    let connector = tower::service_fn(move |_| {
        let trusted = trusted.clone();
        async move { connect(address, trusted, b"h2").await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    let channel = endpoint
        .connect_with_connector(connector)
        .await
        .expect("connects");
    let mut kv = KvClient::new(channel);
    kv.range(one_key()).await.expect("range");

    let mut stream = connect(address, certificate_one.clone(), b"http/1.1")
        .await
        .expect("connects");
    let request = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.expect("writes");
    let mut page = Vec::new();
    stream.read_to_end(&mut page).await.expect("reads");
    assert!(String::from_utf8_lossy(&page).contains(r#"{"health":"true","reason":""}"#));

    let (config, certificate_two) = certificate();
    *tls.0.lock() = config;
    connect(address, certificate_two, b"h2")
        .await
        .expect("the new certificate");
    connect(address, certificate_one, b"h2")
        .await
        .expect_err("the old certificate");
    kv.range(one_key())
        .await
        .expect("an open connection is not affected");
    drop(server);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_clients_without_tls() {
    let (config, _) = certificate();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
    let address = listener.local_addr().expect("address");
    let tls = Arc::new(Exchangeable(Mutex::new(config)));
    let _running = TestServer::start_on(Listener::Tcp(listener), Some(tls)).await;
    let mut stream = TcpStream::connect(address).await.expect("connects");
    stream
        .write_all(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect("writes");
    let mut response = Vec::new();
    let read =
        tokio::time::timeout(Duration::from_secs(60), stream.read_to_end(&mut response)).await;
    assert!(read.is_ok(), "the connection is closed");
    assert!(!response.starts_with(b"HTTP"));
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_clients_with_and_without_tls_if_tls_is_optional() {
    let (config, trusted) = certificate();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
    let address = listener.local_addr().expect("address");
    let tls = Arc::new(Optional(config));
    let server = TestServer::start_on(Listener::Tcp(listener), Some(tls)).await;
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    let channel = endpoint.connect().await.expect("connects without TLS");
    KvClient::new(channel)
        .range(one_key())
        .await
        .expect("range");

    let mut stream = connect(address, trusted, b"http/1.1")
        .await
        .expect("connects with TLS");
    let request = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.expect("writes");
    let mut page = Vec::new();
    stream.read_to_end(&mut page).await.expect("reads");
    assert!(page.starts_with(b"HTTP/1.1 200"));
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_unix_sockets() {
    let directory = tempfile::tempdir().expect("directory");
    let path = directory.path().join("client.sock");
    let listener = UnixListener::bind(&path).expect("socket");
    let _running = TestServer::start_on(Listener::Unix(listener), None).await;
    let connector = tower::service_fn(move |_| {
        let path = path.clone();
        async move { UnixStream::connect(path).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    let channel = endpoint
        .connect_with_connector(connector)
        .await
        .expect("connects");
    KvClient::new(channel)
        .range(one_key())
        .await
        .expect("range");
}
