//! Tests the gRPC services with a client over a real connection.

use std::time::Duration;

use crate::fixture::{CLUSTER, MEMBER, TestServer};
use bytes::Bytes;
use futures::stream;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest,
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

fn put(key: &'static str, value: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: Bytes::from_static(key.as_bytes()),
        value: value.into(),
        ..Default::default()
    }
}

fn everything() -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..Default::default()
    }
}

async fn kv(server: &TestServer) -> KvClient<Channel> {
    let client = KvClient::connect(server.url()).await.expect("connects");
    client
        .max_decoding_message_size(usize::MAX)
        .max_encoding_message_size(usize::MAX)
}

fn code_and_message(status: &Status) -> (Code, &str) {
    (status.code(), status.message())
}

#[tokio::test(flavor = "multi_thread")]
async fn returns_written_keys_with_a_header() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    let first = kv.put(put("a", "1")).await.expect("put").into_inner();
    let header = first.header.expect("header");
    assert_eq!(
        (header.cluster_id, header.member_id, header.revision),
        (CLUSTER, MEMBER, 2)
    );
    assert!(header.raft_term > 0);
    assert_eq!(first.prev_kv, None);
    let with_prev_kv = PutRequest {
        prev_kv: true,
        ..put("a", "2")
    };
    let second = kv.put(with_prev_kv).await.expect("put").into_inner();
    assert_eq!(second.prev_kv.expect("previous").value, "1");
    let range = kv.range(everything()).await.expect("range").into_inner();
    assert_eq!((range.count, range.more, range.kvs.len()), (1, false, 1));
    assert_eq!(
        (&range.kvs[0].key[..], &range.kvs[0].value[..]),
        (&b"a"[..], &b"2"[..])
    );
    assert_eq!(
        (
            range.kvs[0].create_revision,
            range.kvs[0].mod_revision,
            range.kvs[0].version
        ),
        (2, 3, 2)
    );
    let delete = DeleteRangeRequest {
        key: Bytes::from_static(b"a"),
        prev_kv: true,
        ..Default::default()
    };
    let deleted = kv.delete_range(delete).await.expect("delete").into_inner();
    assert_eq!((deleted.deleted, deleted.prev_kvs), (1, range.kvs));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_requests_with_the_errors_of_etcd() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    let error = kv.put(PutRequest::default()).await.expect_err("no key");
    assert_eq!(
        code_and_message(&error),
        (Code::InvalidArgument, "etcdserver: key is not provided")
    );
    let future = RangeRequest {
        revision: 100,
        ..everything()
    };
    let error = kv.range(future).await.expect_err("future");
    let text = "etcdserver: mvcc: required revision is a future revision";
    assert_eq!(code_and_message(&error), (Code::OutOfRange, text));
    let compaction = CompactionRequest {
        revision: 100,
        physical: false,
    };
    let error = kv.compact(compaction).await.expect_err("future");
    assert_eq!(code_and_message(&error), (Code::OutOfRange, text));
    let without_lease = PutRequest {
        lease: 12345,
        ..put("a", "")
    };
    let error = kv.put(without_lease).await.expect_err("no such lease");
    assert_eq!(
        code_and_message(&error),
        (Code::NotFound, "etcdserver: requested lease not found")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_the_size_of_requests() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    kv.put(put("a", vec![0; 1_572_864 - 100]))
        .await
        .expect("fits");
    let error = kv
        .put(put("a", vec![0; 1_572_864]))
        .await
        .expect_err("too large");
    assert_eq!(
        code_and_message(&error),
        (Code::InvalidArgument, "etcdserver: request is too large")
    );
    let error = kv
        .put(put("a", vec![0; 3 * 1024 * 1024]))
        .await
        .expect_err("too large");
    let text = "grpc: received message larger than max (3145736 vs. 2097152)";
    assert_eq!(code_and_message(&error), (Code::ResourceExhausted, text));
    let range = kv
        .range(everything())
        .await
        .expect("the connection stays open")
        .into_inner();
    assert_eq!(range.kvs[0].value.len(), 1_572_864 - 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn streamed_ranges_equal_unary_ranges() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    for number in 0..60 {
        let request = PutRequest {
            key: format!("key-{number:03}").into(),
            value: vec![7; 64 * 1024].into(),
            ..Default::default()
        };
        kv.put(request).await.expect("put");
    }
    for limit in [0, 7, 2000] {
        let request = RangeRequest {
            limit,
            ..everything()
        };
        let expected = kv.range(request.clone()).await.expect("range").into_inner();
        let keys = if limit == 7 { 7 } else { 60 };
        assert_eq!(
            (expected.kvs.len(), expected.count, expected.more),
            (keys, 60, limit == 7)
        );
        let mut parts = kv.range_stream(request).await.expect("stream").into_inner();
        let mut kvs = Vec::new();
        let mut last = None;
        while let Some(part) = parts.message().await.expect("part") {
            let part = part.range_response.expect("present");
            assert!(last.is_none(), "only the last part has a header");
            kvs.extend(part.kvs);
            last = part.header.map(|header| (header, part.count, part.more));
        }
        let (header, count, more) = last.expect("a last part");
        assert_eq!(kvs, expected.kvs);
        assert_eq!(
            (Some(header), count, more),
            (expected.header, expected.count, expected.more)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_transactions_are_not_proposed() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    kv.put(put("a", "1")).await.expect("put");
    let operation = |operation| RequestOp {
        request: Some(operation),
    };
    let read_only = TxnRequest {
        success: vec![operation(Operation::RequestRange(everything()))],
        ..Default::default()
    };
    let applied_index = server.node.status().applied_index;
    let response = kv.txn(read_only).await.expect("txn").into_inner();
    assert!(response.succeeded);
    assert_eq!(
        (
            response.header.expect("header").revision,
            response.responses.len()
        ),
        (2, 1)
    );
    assert_eq!(server.node.status().applied_index, applied_index);
    let duplicate = TxnRequest {
        success: vec![operation(Operation::RequestPut(put("b", ""))); 2],
        ..Default::default()
    };
    let error = kv.txn(duplicate).await.expect_err("twice");
    let text = "etcdserver: duplicate key given in txn request";
    assert_eq!(code_and_message(&error), (Code::InvalidArgument, text));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_method_is_rejected_with_the_error_of_grpc_go() {
    let server = TestServer::start().await;
    let channel = Channel::from_shared(server.url())
        .expect("url")
        .connect()
        .await
        .expect("connects");
    for (path, text) in [
        (
            "/etcdserverpb.KV/Get",
            "unknown method Get for service etcdserverpb.KV",
        ),
        ("/foo.Bar/Get", "unknown service foo.Bar"),
    ] {
        let mut client = tonic::client::Grpc::new(channel.clone());
        client.ready().await.expect("ready");
        let codec = tonic_prost::ProstCodec::<StatusRequest, StatusRequest>::default();
        let path = http::uri::PathAndQuery::from_static(path);
        let error = client
            .unary(Request::new(StatusRequest {}), path, codec)
            .await
            .expect_err("unknown");
        assert_eq!(code_and_message(&error), (Code::Unimplemented, text));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_deadlines_end_streams() {
    let server = TestServer::start().await;
    let mut watch = WatchClient::connect(server.url()).await.expect("connects");
    let mut request = Request::new(stream::pending::<WatchRequest>());
    request.set_timeout(Duration::from_millis(50));
    let result = async { watch.watch(request).await?.into_inner().message().await };
    let error = result.await.expect_err("late");
    assert!(
        matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_contains_the_leader() {
    let server = TestServer::start().await;
    let mut maintenance = MaintenanceClient::connect(server.url())
        .await
        .expect("connects");
    let status = maintenance
        .status(StatusRequest {})
        .await
        .expect("status")
        .into_inner();
    assert_eq!(
        (status.version.as_str(), status.leader, status.is_learner),
        ("3.7.5", MEMBER, false)
    );
    assert!(status.errors.is_empty());
    assert!(status.raft_index >= status.raft_applied_index && status.raft_applied_index > 0);
}

struct Watcher {
    watch_requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watcher {
    async fn start(server: &TestServer, first: RequestUnion) -> Self {
        let mut client = WatchClient::connect(server.url()).await.expect("connects");
        let (watch_requests, receiver) = mpsc::channel(8);
        // There is no response before the first request.
        watch_requests
            .send(to_request(first))
            .await
            .expect("free capacity");
        let mut request = Request::new(ReceiverStream::new(receiver));
        request
            .metadata_mut()
            .insert("hasleader", "true".parse().expect("value"));
        let responses = client.watch(request).await.expect("watch").into_inner();
        Self {
            watch_requests,
            responses,
        }
    }

    async fn send(&self, next: RequestUnion) {
        self.watch_requests
            .send(to_request(next))
            .await
            .expect("server listens");
    }

    async fn next(&mut self) -> WatchResponse {
        let response =
            tokio::time::timeout(Duration::from_secs(60), self.responses.message()).await;
        response
            .expect("in time")
            .expect("no error")
            .expect("not ended")
    }
}

fn to_request(watch_request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(watch_request),
    }
}

fn watch_from(start_revision: i64) -> RequestUnion {
    RequestUnion::CreateRequest(WatchCreateRequest {
        key: Bytes::from_static(b"a"),
        range_end: Bytes::from_static(b"b"),
        start_revision,
        prev_kv: true,
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_receives_events() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    kv.put(put("a", "1")).await.expect("put");
    let mut watcher = Watcher::start(&server, watch_from(2)).await;
    let created = watcher.next().await;
    assert!(created.created && !created.canceled);
    let first = watcher.next().await;
    assert_eq!((first.watch_id, first.events.len()), (created.watch_id, 1));
    kv.put(put("a", "2")).await.expect("put");
    let second = watcher.next().await;
    let event = &second.events[0];
    assert_eq!(event.kv.as_ref().map(|kv| &kv.value[..]), Some(&b"2"[..]));
    assert_eq!(
        event.prev_kv.as_ref().map(|kv| &kv.value[..]),
        Some(&b"1"[..])
    );
    assert_eq!(second.header.expect("header").revision, 3);
    watcher
        .send(RequestUnion::ProgressRequest(WatchProgressRequest {}))
        .await;
    let progress = watcher.next().await;
    assert_eq!(
        (progress.watch_id, progress.header.expect("header").revision),
        (-1, 3)
    );
    let cancel = WatchCancelRequest {
        watch_id: created.watch_id,
    };
    watcher.send(RequestUnion::CancelRequest(cancel)).await;
    let cancelled = watcher.next().await;
    assert!(cancelled.canceled && cancelled.watch_id == created.watch_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn cancels_watches_with_a_negative_revision() {
    let server = TestServer::start().await;
    let mut watcher = Watcher::start(&server, watch_from(-1)).await;
    let response = watcher.next().await;
    assert!(response.created && response.canceled && response.watch_id == -1);
    assert_eq!(
        response.cancel_reason,
        "etcdserver: mvcc: required revision has been compacted"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_continue_after_the_last_request() {
    let server = TestServer::start().await;
    let mut watcher = Watcher::start(&server, watch_from(0)).await;
    assert!(watcher.next().await.created);
    let (closed, _) = mpsc::channel(1);
    watcher.watch_requests = closed;
    kv(&server).await.put(put("a", "1")).await.expect("put");
    assert_eq!(watcher.next().await.events.len(), 1);
}

/// Clients authenticate again automatically if they find this error in the headers.
#[tokio::test(flavor = "multi_thread")]
async fn streams_rejected_immediately_have_the_error_in_their_headers() {
    let server = TestServer::start().await;
    let mut kv = kv(&server).await;
    let result = kv.range_stream(RangeRequest::default()).await;
    let status = result.expect_err("no key is requested");
    assert_eq!(
        code_and_message(&status),
        (Code::InvalidArgument, "etcdserver: key is not provided")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn renews_existing_leases() {
    let server = TestServer::start().await;
    let mut lease = LeaseClient::connect(server.url()).await.expect("connects");
    let grant = LeaseGrantRequest { ttl: 60, id: 0 };
    let granted = lease.lease_grant(grant).await.expect("grant").into_inner();
    assert!(granted.id > 0 && granted.ttl == 60);
    let requests = [granted.id, 777].map(|id| LeaseKeepAliveRequest { id });
    let responses = lease
        .lease_keep_alive(stream::iter(requests))
        .await
        .expect("stream");
    let mut responses = responses.into_inner();
    let alive = responses.message().await.expect("a response").expect("one");
    assert_eq!((alive.id, alive.ttl), (granted.id, 60));
    let missing = responses.message().await.expect("a response").expect("two");
    assert_eq!((missing.id, missing.ttl), (777, 0));
    assert!(responses.message().await.expect("end").is_none());
    let request = LeaseTimeToLiveRequest {
        id: 777,
        keys: true,
    };
    let unknown = lease
        .lease_time_to_live(request)
        .await
        .expect("a response")
        .into_inner();
    assert_eq!((unknown.ttl, unknown.granted_ttl), (-1, 0));
    let request = LeaseTimeToLiveRequest {
        id: granted.id,
        keys: true,
    };
    let existing = lease
        .lease_time_to_live(request)
        .await
        .expect("a response")
        .into_inner();
    assert!(
        (58..=60).contains(&existing.ttl) && existing.granted_ttl == 60 && existing.keys.is_empty()
    );
    let duplicate = LeaseGrantRequest {
        ttl: 60,
        id: granted.id,
    };
    let error = lease.lease_grant(duplicate).await.expect_err("exists");
    assert_eq!(
        code_and_message(&error),
        (Code::FailedPrecondition, "etcdserver: lease already exists")
    );
}
