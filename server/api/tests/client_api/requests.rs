//! Tests the budget for requests with real connections: what is held besides incomplete messages, and that honest clients
//! only wait.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{select_all, try_join_all};
use futures::{StreamExt, stream};
use metastore_api::Options;
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, LeaseGrantRequest, PutRequest, WatchRequest,
};
use metastore_proto::requests::{get, put, watch};
use metastore_proto::v3electionpb::election_client::ElectionClient;
use metastore_proto::v3electionpb::{CampaignRequest, LeaderRequest};
use metastore_proto::v3lockpb::LockRequest;
use metastore_proto::v3lockpb::lock_client::LockClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use crate::fixture::{TestServer, api_options};

const WAIT: Duration = Duration::from_secs(120);
const FRAME_BYTES: usize = 16 << 10;
/// Types and flags of HTTP/2's frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_HEADERS: u8 = 4;

async fn start(request_memory_bytes: usize) -> TestServer {
    let options = Options {
        request_memory_bytes,
        ..api_options()
    };
    TestServer::start_with(options).await
}

async fn connect(server: &TestServer) -> Channel {
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    endpoint.connect().await.expect("connects")
}

/// Returns the value of the series of `/metrics` with this name and these labels.
async fn metric(server: &TestServer, series: &str) -> f64 {
    let page = crate::connections::get(server, "/metrics").await;
    let value = page.lines().find_map(|line| line.strip_prefix(series));
    value.expect(series).trim().parse().expect("a number")
}

async fn wait_until(what: &str, condition: impl AsyncFn() -> bool) {
    let waiting = async {
        while !condition().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(WAIT, waiting).await.expect(what);
}

async fn wait_budget_free(server: &TestServer) {
    let is_free = async || metric(server, "metastore_request_reserved_bytes").await == 0.0;
    wait_until("the budget is free", is_free).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_far_above_the_budget_only_waits() {
    let server = start(24 << 20).await;
    let kv = server.kv().await;
    kv.clone().range(get("key")).await.expect("served");
    let value = Bytes::from(vec![7; 1_500_000]);
    let puts = (0..32).map(async |_| kv.clone().put(put("key", value.clone())).await);
    try_join_all(puts).await.expect("all succeed");
    let delayed = r#"metastore_request_budget_actions_total{action="delayed"}"#;
    assert!(metric(&server, delayed).await > 0.0);
    wait_budget_free(&server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_large_request_leaves_behind_does_not_use_the_budget() {
    let server = start(96 << 20).await;
    let channel = connect(&server).await;
    let large = Bytes::from(vec![b'k'; 100_000]);
    for id in [1, 2] {
        let grant = LeaseGrantRequest { id, ttl: 600 };
        let mut leases = LeaseClient::new(channel.clone());
        leases.lease_grant(grant).await.expect("granted");
    }
    let with_lease = PutRequest {
        lease: 1,
        ..put(large.clone(), "")
    };
    server.kv().await.put(with_lease).await.expect("stored");

    let mut auth = AuthClient::new(channel.clone());
    let name = "role".to_owned();
    let role = AuthRoleAddRequest { name: name.clone() };
    auth.role_add(role).await.expect("added");
    let perm = Some(Permission {
        key: large.clone(),
        ..Permission::default()
    });
    let grant = AuthRoleGrantPermissionRequest { name, perm };
    auth.role_grant_permission(grant).await.expect("granted");

    let request_union = Some(RequestUnion::CreateRequest(watch(large.clone())));
    let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
    let watching = WatchClient::new(channel.clone()).watch(requests).await;
    let _events = watching.expect("created");

    let lock = async |lease| {
        let name = large.slice(1..);
        let mut locks = LockClient::new(channel.clone());
        locks.lock(LockRequest { name, lease }).await
    };
    let campaign = async |lease| {
        let request = CampaignRequest {
            name: large.clone(),
            lease,
            value: large.clone(),
        };
        ElectionClient::new(channel.clone()).campaign(request).await
    };
    lock(1).await.expect("first");
    campaign(1).await.expect("first");
    let name = large.clone();
    let mut elections = ElectionClient::new(channel.clone());
    let observing = elections.observe(LeaderRequest { name }).await;
    let _leaders = observing.expect("a leader");

    let all_wait = async {
        let has_keys = async || server.node.store().key_count() == 5;
        wait_until("the second lease has its keys", has_keys).await;
        wait_budget_free(&server).await;
    };
    tokio::select! {
        result = lock(2) => panic!("the lock is taken: {:?}", result.err()),
        result = campaign(2) => panic!("there is a leader: {:?}", result.err()),
        () = all_wait => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_headers_count_as_long_as_their_stream() {
    let server = start(6 << 20).await;
    let mut watches = WatchClient::new(connect(&server).await);
    let token = "t".repeat(100_000);
    let mut open = Vec::new();
    let refusal = loop {
        let request_union = Some(RequestUnion::CreateRequest(watch("key")));
        let mut request = Request::new(stream::iter([WatchRequest { request_union }]));
        let metadata = request.metadata_mut();
        metadata.insert("token", token.parse().expect("text"));
        match watches.watch(request).await {
            Ok(events) => open.push(events),
            Err(status) => break status,
        }
        assert!(open.len() * token.len() < 1 << 20);
    };
    assert_eq!(refusal.message(), "etcdserver: too many requests");
    drop((watches, open));
    wait_budget_free(&server).await;
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the first bytes of a client of HTTP/2 that grants no window for responses.
fn preface() -> Vec<u8> {
    let settings = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings].concat()
}

/// Returns the frames of a watch stream whose first response cannot be sent, followed by requests that it never reads.
fn blocked_watch(stream: u32) -> Vec<u8> {
    // POST and http from the static table, and then literal values for the path and the content type.
    let path = b"\x83\x86\x04\x19/etcdserverpb.Watch/Watch";
    let headers = [&path[..], b"\x0f\x10\x10application/grpc"].concat();
    let create = [0, 0, 0, 0, 2, 10, 0].repeat(FRAME_BYTES / 7);
    let data = frame(DATA, 0, stream, &create).repeat(3);
    [frame(HEADERS, END_HEADERS, stream, &headers), data].concat()
}

/// Sends `bytes` on several connections, which together exceed the budget, and waits until the member closes one. Before that,
/// each sends `greeting`, and reads until the end of `reply`.
async fn expect_eviction(greeting: &[u8], reply: &[u8], bytes: Vec<u8>) {
    let server = start(3 << 20).await;
    let send = async || {
        let connected = TcpStream::connect(server.address()).await;
        let mut stream = connected.expect("connects");
        stream.write_all(greeting).await.expect("writes");
        let mut received = Vec::new();
        while !received.ends_with(reply) {
            received.push(stream.read_u8().await.expect("reads"));
        }
        // The connection can be closed at any time.
        let _ = stream.write_all(&bytes).await;
        let _ = stream.read_to_end(&mut Vec::new()).await;
    };
    let connections = select_all((0..8).map(|_| Box::pin(send())));
    let (_, _, remaining) = timeout(WAIT, connections).await.expect("one is closed");
    let closed = r#"metastore_request_budget_actions_total{action="closed"}"#;
    assert!(metric(&server, closed).await > 0.0);

    let mut kv = server.kv().await;
    let request = put("key", vec![7; 1_500_000]);
    kv.put(request).await.expect("served");
    drop(remaining);
    wait_budget_free(&server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_whose_streams_do_not_read_their_requests_are_closed() {
    let streams = (0..8).flat_map(|number| blocked_watch(2 * number + 1));
    let window_update = [0, 0, 4, WINDOW_UPDATE];
    expect_eviction(&preface(), &window_update, streams.collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_with_incomplete_headers_are_closed() {
    let start = b"GET /version HTTP/1.1\r\nHost: x\r\nLong: ";
    expect_eviction(start, b"", vec![b'x'; 300_000]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn websockets_with_incomplete_messages_are_closed() {
    let handshake =
        b"GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
        Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a2V5\r\n\r\n";
    // A masked text frame of 1 MiB.
    let head = [0x81, 0xff, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0];
    let frame = [&head[..], &[b' '; 300_000]].concat();
    expect_eviction(handshake, b"\r\n\r\n", frame).await;
}
