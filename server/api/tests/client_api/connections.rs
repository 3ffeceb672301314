//! Tests that clients cannot harm the server through their connections.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::fixture::{TestServer, api_options};
use bytes::Bytes;
use hyper::body::{Body, Frame};
use metastore_api::{ClientApi, ConnectionOptions, serve_stream};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest,
};
use metastore_transport::remote::{ClusterAccess, ClusterClient};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::transport::Endpoint;
use tower::ServiceExt;

async fn page(server: &TestServer, request: &str) -> String {
    let mut stream = TcpStream::connect(server.address())
        .await
        .expect("connects");
    stream.write_all(request.as_bytes()).await.expect("writes");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.expect("reads");
    String::from_utf8(response).expect("text")
}

async fn get(server: &TestServer, path: &str) -> String {
    page(
        server,
        &format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"),
    )
    .await
}

async fn check_range_succeeds(server: &TestServer) {
    let mut kv = KvClient::connect(server.url()).await.expect("connects");
    let request = RangeRequest {
        key: "a".into(),
        ..Default::default()
    };
    kv.range(request).await.expect("serves");
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_connections_without_a_socket() {
    let server = TestServer::start().await;
    let api = ClientApi::new(server.node.clone(), api_options()).expect("new metrics");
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
async fn serves_pages_and_methods_on_one_port() {
    let server = TestServer::start().await;
    check_range_succeeds(&server).await;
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
async fn invalid_bytes_do_not_affect_other_connections() {
    let server = TestServer::start().await;
    for bytes in [
        &b"\x16\x03\x01\x02\x00\x01\x00"[..],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nrubbish that is no frame at all, and more of it",
        b"GET / HTTP/1.1\r\nbroken header\r\n\r\n",
        &[0; 4096],
        b"",
    ] {
        let mut stream = TcpStream::connect(server.address())
            .await
            .expect("connects");
        // The server may close the connection before everything is written.
        let _ = stream.write_all(bytes).await;
    }
    check_range_succeeds(&server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_affect_other_clients() {
    let server = TestServer::start().await;
    let mut idle = Vec::new();
    for _ in 0..500 {
        idle.push(
            TcpStream::connect(server.address())
                .await
                .expect("connects"),
        );
    }
    check_range_succeeds(&server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_ends_streams_and_frees_the_port() {
    let mut server = TestServer::start().await;
    let mut watch = WatchClient::connect(server.url()).await.expect("connects");
    let create = WatchCreateRequest {
        key: "a".into(),
        ..Default::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let (sender, receiver) = mpsc::channel(1);
    sender.send(create).await.expect("free capacity");
    let responses = watch.watch(ReceiverStream::new(receiver)).await;
    let mut responses = responses.expect("watch").into_inner();
    let created = responses.message().await.expect("no error");
    assert!(created.is_some_and(|answer| answer.created));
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
    tokio::net::TcpListener::bind(server.address())
        .await
        .expect("the port is free");
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
async fn completes_running_requests_before_it_stops() {
    let server = Arc::new(TestServer::start().await);
    let mut requests = Vec::new();
    for number in 0..50 {
        let mut kv = KvClient::connect(server.url()).await.expect("connects");
        let request = PutRequest {
            key: format!("{number}").into(),
            ..Default::default()
        };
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
        "what was written was answered"
    );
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
    let mut other = KvClient::connect(server.url()).await.expect("connects");
    let request = PutRequest {
        key: "large".into(),
        value: vec![7; 1_000_000].into(),
        ..Default::default()
    };
    other.put(request).await.expect("served");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_another_cluster_can_read_small_responses_late() {
    const RESPONSES: usize = 60_000;
    let server = TestServer::start().await;
    let access = ClusterAccess {
        endpoints: vec![server.url()],
        ..Default::default()
    };
    let mut lease = LeaseClient::new(ClusterClient::new(access).expect("a client").channel());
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
}
