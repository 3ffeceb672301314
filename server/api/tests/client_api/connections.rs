//! Tests that clients cannot harm the server through their connections.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::fixture::{TestServer, api_options};
use bytes::Bytes;
use hyper::body::{Body, Frame};
use metastore_api::{
    ClientApi, ClientListener, ConnectionOptions, Listener, ListenerRole, TlsSource, serve_stream,
};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, WatchRequest};
use metastore_proto::requests::{self, put};
use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::remote::{ClusterAccess, ClusterClient};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::server::ResolvesServerCertUsingSni;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

pub(crate) async fn get(server: &TestServer, path: &str) -> String {
    let stream = TcpStream::connect(server.address()).await;
    let mut stream = stream.expect("connects");
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("writes");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("reads");
    response
}

/// Returns a channel with the settings that MetaStore uses for other clusters.
fn remote_channel(url: String) -> Channel {
    let access = ClusterAccess {
        endpoints: vec![url],
        ..Default::default()
    };
    ClusterClient::new(access).expect("a client").channel()
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_unix_sockets() {
    let directory = tempfile::tempdir().expect("directory");
    let path = directory.path().join("client.sock");
    let listener = UnixListener::bind(&path).expect("socket");
    let _server = TestServer::start_on(Listener::Unix(listener), api_options()).await;
    let mut kv = KvClient::new(remote_channel(format!("unix://{}", path.display())));
    kv.range(requests::get("a")).await.expect("range");
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_connections_without_a_socket() {
    let server = TestServer::start().await;
    let api = ClientApi::new(server.node.clone(), api_options());
    let (mut client, stream) = tokio::io::duplex(1 << 16);
    let task = tokio::spawn(serve_stream(api, ConnectionOptions::default(), stream));
    let request = b"GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    client.write_all(request).await.expect("writes");
    let mut response = String::new();
    client.read_to_string(&mut response).await.expect("reads");
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    task.await.expect("ends with the connection");
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_http_and_grpc_on_one_port() {
    let server = TestServer::start().await;
    let mut kv = server.kv().await;
    kv.range(requests::get("a")).await.expect("range");
    let health = get(&server, "/health").await;
    assert!(health.starts_with("HTTP/1.1 200 OK\r\n"), "{health}");
    assert!(
        health.ends_with("\r\n\r\n{\"health\":\"true\",\"reason\":\"\"}"),
        "{health}"
    );
    let version = get(&server, "/version").await;
    assert!(
        version.contains(r#"{"etcdserver":"3.7.5","etcdcluster":""#),
        "{version}"
    );
    let ready = get(&server, "/readyz?verbose").await;
    assert!(
        ready.contains("[+]linearizable_read ok\n[+]non_learner ok\nok\n"),
        "{ready}"
    );
    assert!(
        get(&server, "/nothing")
            .await
            .contains("404 page not found\n")
    );
    let metrics = get(&server, "/metrics").await;
    let line = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#;
    assert!(metrics.contains(line), "{metrics}");
    for name in ["metastore_raft_last_index ", "metastore_raft_last_term "] {
        let number = metrics.lines().find_map(|line| line.strip_prefix(name));
        let number: f64 = number.expect(name).parse().expect("a number");
        assert!(number > 0.0, "{name}{number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_ends_streams_and_frees_the_port() {
    let mut server = TestServer::start().await;
    let mut watch = WatchClient::connect(server.url()).await.expect("connects");
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(requests::watch("a"))),
    };
    let (sender, receiver) = mpsc::channel(1);
    sender.send(create).await.expect("free capacity");
    let responses = watch.watch(ReceiverStream::new(receiver)).await;
    let mut responses = responses.expect("watch").into_inner();
    let created = responses.message().await.expect("no error");
    assert!(created.is_some_and(|response| response.created));
    let idle = TcpStream::connect(server.address())
        .await
        .expect("connects");
    server.stop.cancel();
    let error = responses.message().await.expect_err("ended");
    assert_eq!(
        (error.code(), error.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
    let task = std::mem::replace(&mut server.task, tokio::spawn(async {}));
    tokio::time::timeout(Duration::from_secs(60), task)
        .await
        .expect("in time")
        .expect("no panic");
    TcpListener::bind(server.address())
        .await
        .expect("the port is free");
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
async fn completes_running_requests_before_it_stops() {
    // After the default time, the port would cut off a write whose thread stalls.
    let server = TestServer::start_with_drain(Duration::from_secs(60)).await;
    let mut requests = Vec::new();
    for number in 0..50 {
        let mut kv = server.kv().await;
        let request = put(number.to_string(), "");
        requests.push(tokio::spawn(async move { kv.put(request).await }));
    }
    tokio::time::sleep(Duration::from_millis(2)).await;
    server.stop.cancel();
    let mut succeeded = 0;
    for request in requests {
        succeeded += usize::from(request.await.expect("no panic").is_ok());
    }
    let written = server.node.store().key_count();
    assert_eq!(
        written,
        i64::try_from(succeeded).expect("few"),
        "every write is acknowledged"
    );
}

/// TLS without a certificate, for a port on which no client begins a handshake.
struct UnusedTls;

impl TlsSource for UnusedTls {
    fn config(&self) -> Arc<ServerConfig> {
        let builder = ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.expect("versions").with_no_client_auth();
        Arc::new(builder.with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new())))
    }

    fn common_name(&self, _: &CertificateDer<'_>) -> Option<String> {
        None
    }
}

/// Returns the time after which a port with TLS closes a connection on which nothing is sent.
async fn measure_silent_connection(api: Arc<ClientApi>, traffic: ListenerRole) -> Duration {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
    let address = listener.local_addr().expect("bound");
    let mut client = TcpStream::connect(address).await.expect("connects");
    let port = ClientListener {
        listener: Listener::Tcp(listener),
        tls: Some(Arc::new(UnusedTls)),
        traffic,
        limit: ConnectionLimit::new("client", 10),
    };
    let since = tokio::time::Instant::now();
    tokio::spawn(port.serve(api, ConnectionOptions::default(), CancellationToken::new()));
    assert_eq!(client.read(&mut [0]).await.expect("closed"), 0);
    since.elapsed()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tls_handshake_that_never_begins_times_out_as_in_etcd() {
    let server = TestServer::start().await;
    for traffic in [ListenerRole::Both, ListenerRole::Metrics] {
        let measure = measure_silent_connection(server.api.clone(), traffic);
        // Only the port runs on a paused clock, not the member.
        let waited = tokio::task::spawn_blocking(|| {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().start_paused(true).build();
            runtime.expect("a runtime").block_on(measure)
        });
        assert_eq!(waited.await.expect("no panic").as_secs(), 10);
    }
}

/// The body of a request that is never completed.
struct PartialBody {
    pieces: std::vec::IntoIter<Bytes>,
}

impl Body for PartialBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.pieces.next() {
            Some(piece) => Poll::Ready(Some(Ok(Frame::data(piece)))),
            None => Poll::Pending,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_requests_do_not_block_other_connections() {
    let server = TestServer::start().await;
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    let channel = endpoint.connect().await.expect("connects");
    let length = 1_500_000_u32.to_be_bytes();
    let mut partial_request = JoinSet::new();
    for number in 0..1_000 {
        let first = Bytes::from([&[0], &length[..]].concat());
        let mut pieces = vec![first, Bytes::from_static(b"more")];
        // Also tests requests that end after the first part.
        pieces.truncate(1 + number % 2);
        let pieces = pieces.into_iter();
        let request = http::Request::post("/etcdserverpb.KV/Put")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(tonic::body::Body::new(PartialBody { pieces }))
            .expect("a request");
        partial_request.spawn(channel.clone().oneshot(request));
    }
    // The client has received everything.
    let response = partial_request.join_next().await.expect("many requests");
    let response = response.expect("no panic").expect("a response");
    let status = tonic::Status::from_header_map(response.headers());
    let status = status.expect("an error");
    assert_eq!(status.message(), "etcdserver: too many requests");
    let mut other = server.kv().await;
    let request = put("large", vec![7; 1_000_000]);
    other.put(request).await.expect("served");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_another_cluster_can_read_small_responses_late() {
    const RESPONSES: usize = 60_000;
    let server = TestServer::start().await;
    let mut lease = LeaseClient::new(remote_channel(server.url()));
    let grant = LeaseGrantRequest { id: 1, ttl: 600 };
    lease.lease_grant(grant).await.expect("granted");
    let requests = tokio_stream::iter(vec![LeaseKeepAliveRequest { id: 1 }; RESPONSES]);
    let responses = lease.lease_keep_alive(requests).await;
    let mut responses = responses.expect("a stream").into_inner();
    // The stream ends when the member has sent everything, or has lost the connection.
    let is_ended = |line: &str| {
        line.starts_with("grpc_server_handled_total")
            && line.contains("LeaseKeepAlive")
            && line.ends_with(" 1")
    };
    while !get(&server, "/metrics").await.lines().any(is_ended) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for _ in 0..RESPONSES {
        assert!(responses.message().await.expect("connected").is_some());
    }
    assert!(responses.message().await.expect("the end").is_none());
}
