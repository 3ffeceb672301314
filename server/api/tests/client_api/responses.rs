//! Tests large responses: their content, their memory, and clients that do not read them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use metastore_api::{ConnectionOptions, Options};
use metastore_grpc::EncodedMessage;
use metastore_metrics::Collect;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RangeStreamResponse};
use metastore_proto::requests::{IntoOp, all, delete_range, get, put, txn};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::fixture::{TestServer, api_options};

const BUDGET: u64 = 32 << 20;
const KEYS: usize = 100;
const VALUE_BYTES: usize = 100_000;
const NEVER: Duration = Duration::from_secs(3600);
pub(crate) const WAITS: &str = "metastore_response_waits_total";
pub(crate) const STALLS: &str = "metastore_response_stalls_total";
const RESERVED: &str = "metastore_response_reserved_bytes";

async fn start(response_stall_timeout: Duration) -> (TestServer, KvClient<Channel>) {
    let options = Options {
        response_memory_bytes: BUDGET,
        max_response_memory_bytes: 3 * BUDGET,
        response_stall_timeout,
        ..api_options()
    };
    let server = TestServer::start_with(options).await;
    let mut kv = server.kv().await.max_decoding_message_size(usize::MAX);
    for number in 0..KEYS {
        kv.put(put(format!("{number:03}"), vec![number as u8; VALUE_BYTES]))
            .await
            .expect("put");
    }
    (server, kv)
}

fn sorted() -> RangeRequest {
    RangeRequest {
        sort_target: SortTarget::Mod.into(),
        sort_order: SortOrder::Descend.into(),
        ..all()
    }
}

/// Sends a request `count` times on a new connection, and never reads the responses.
async fn send_unread(
    server: &TestServer,
    method: &str,
    request: &impl Message,
    count: usize,
) -> tokio::task::JoinSet<()> {
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    let channel = endpoint
        .initial_stream_window_size(16 << 10)
        .connect()
        .await
        .expect("connects");
    let message: Bytes = EncodedMessage::encode(request)
        .into_chunks()
        .flatten()
        .collect();
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..count {
        let request = http::Request::post(format!("/etcdserverpb.KV/{method}"))
            .header("content-type", "application/grpc");
        let body = tonic::body::Body::new(metastore_grpc::Body::document(message.clone()));
        let call = channel
            .clone()
            .oneshot(request.body(body).expect("a request"));
        calls.spawn(async move {
            let _response = call.await;
            std::future::pending().await
        });
    }
    calls
}

async fn count_keys(mut stream: tonic::Streaming<RangeStreamResponse>) -> usize {
    let mut keys = 0;
    while let Some(message) = stream.message().await.expect("not cut off") {
        keys += message.range_response.expect("keys").kvs.len();
    }
    keys
}

pub(crate) async fn wait_for(server: &TestServer, metric: &str, condition: impl Fn(f64) -> bool) {
    let since = Instant::now();
    while !condition(server.api.metric(metric)) {
        assert!(
            since.elapsed().as_secs() < 60,
            "{metric} is {}",
            server.api.metric(metric)
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_sent_as_it_is_read_is_complete() {
    let (server, mut kv) = start(NEVER).await;
    for (request, first, count, more) in [
        (all(), 0, KEYS, false),
        (RangeRequest { limit: 50, ..all() }, 0, 50, true),
        (
            RangeRequest {
                min_mod_revision: 32,
                limit: 70,
                ..all()
            },
            30,
            70,
            false,
        ),
        (sorted(), 99, KEYS, false),
    ] {
        let response = kv.range(request).await.expect("a list").into_inner();
        assert_eq!(
            (
                response.kvs[0].value[0],
                response.kvs.len(),
                response.more,
                response.count
            ),
            (first, count, more, 100)
        );
    }
    let mut stream = tokio::net::TcpStream::connect(server.address())
        .await
        .expect("connects");
    let body = r#"{"key":"AA==","range_end":"AA==","limit":15}"#;
    let request = format!(
        "POST /v3/kv/range HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("writes");
    let mut json = String::new();
    stream.read_to_string(&mut json).await.expect("a response");
    assert_eq!(json.matches("mod_revision").count(), 15);

    let stream = tokio::net::TcpStream::connect(server.address()).await;
    let opening =
        tokio_tungstenite::client_async("ws://localhost/v3/kv/range", stream.expect("connects"));
    let (mut socket, _) = opening.await.expect("a WebSocket");
    socket.send(body.into()).await.expect("writes");
    let message = socket.next().await.expect("a message").expect("complete");
    assert!(json.ends_with(&format!("\r\n\r\n{message}")));
    wait_for(&server, RESERVED, |bytes| bytes == 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_that_are_built_as_a_whole_are_counted_or_rejected() {
    let (server, mut kv) = start(NEVER).await;
    let lists = std::iter::repeat_n(all().op(), 6);
    let writing = txn([], lists.chain([put("k", "").op()]), []);
    let error = kv.txn(writing).await.expect_err("too large");
    assert!(error.message().contains("request fewer keys"), "{error}");
    assert_eq!(server.node.store().key_count(), KEYS as i64);

    let by_revision = RangeRequest {
        sort_target: SortTarget::Mod.into(),
        ..all()
    };
    // This client accepts only messages of up to 4 MiB.
    let stream = server.kv().await.range_stream(by_revision.clone()).await;
    assert_eq!(
        count_keys(stream.expect("a stream").into_inner()).await,
        KEYS
    );
    wait_for(&server, RESERVED, |bytes| bytes == 0.0).await;
    let _unread = send_unread(&server, "RangeStream", &by_revision, 2).await;
    wait_for(&server, RESERVED, |bytes| bytes > (BUDGET / 2) as f64).await;
    let taking = DeleteRangeRequest {
        prev_kv: true,
        ..delete_range("000", "030")
    };
    let taken = kv
        .delete_range(taking)
        .await
        .expect("served beside the list");
    assert_eq!(taken.into_inner().prev_kvs.len(), 30);
    assert!(server.api.metric(RESERVED) > (BUDGET / 2) as f64);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_use_only_their_share_and_delay_no_small_request() {
    let (server, mut kv) = start(NEVER).await;
    let (mut unread, mut waiting) = (Vec::new(), 0);
    for (method, request, served) in [
        ("Range", all(), 2),
        ("RangeStream", all(), 2),
        ("Range", sorted(), 1),
    ] {
        unread.push(send_unread(&server, method, &request, 20).await);
        waiting += 20 - served;
        wait_for(&server, WAITS, |waits| waits == f64::from(waiting)).await;
    }
    // Four lists in parts, and one whose estimate is replaced by its size.
    wait_for(&server, RESERVED, |bytes| bytes as u64 >> 20 == 4 * 2 + 9).await;
    assert_eq!(
        kv.range(all())
            .await
            .expect("a list")
            .into_inner()
            .kvs
            .len(),
        KEYS
    );

    // These use up the rest of the half for pages.
    let mut more = Vec::new();
    for _ in 0..8 {
        more.push(send_unread(&server, "Range", &all(), 1).await);
    }
    wait_for(&server, RESERVED, |bytes| bytes as u64 >> 20 == 8 * 2 + 9).await;
    kv.put(put("neighbour", "1")).await.expect("a put");
    kv.range(get("000")).await.expect("a large value");
    kv.range(RangeRequest {
        keys_only: true,
        ..sorted()
    })
    .await
    .expect("a small list");
    drop((unread, more));
    wait_for(&server, RESERVED, |bytes| bytes == 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_are_cut_off_only_if_a_request_waits_for_their_memory() {
    let (server, mut kv) = start(Duration::from_millis(300)).await;
    let paused = server
        .kv()
        .await
        .range_stream(all())
        .await
        .expect("a stream")
        .into_inner();
    let writing = txn([], [put("k", "").op(), all().op()], []);
    let _unread = [
        send_unread(&server, "Range", &all(), 1).await,
        send_unread(&server, "Range", &get("000"), 1).await,
    ];
    // The second one waits for the first.
    let _blocked = send_unread(&server, "Txn", &writing, 2).await;
    wait_for(&server, STALLS, |stalls| stalls >= 1.0).await;
    kv.range(sorted()).await.expect("a list");
    let keys = count_keys(paused).await;
    assert_eq!((keys, server.api.metric(STALLS)), (KEYS, 1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_finished_while_the_member_stops() {
    let (mut server, mut kv) = start(NEVER).await;
    let paused = kv.range_stream(all()).await.expect("a stream");
    server.stop.cancel();
    let stopped = tokio::time::timeout(2 * ConnectionOptions::default().drain, &mut server.task);
    assert!(stopped.await.is_err(), "the port waits for the list");
    assert_eq!(count_keys(paused.into_inner()).await, KEYS);
    (&mut server.task).await.expect("the port closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_overtakes_the_expensive_transactions_of_another_connection() {
    const FLOOD: i64 = 200;
    let server = TestServer::start().await;
    let (mut neighbour, flooder) = (server.kv().await, server.kv().await);
    for batch in 0..200 {
        let puts = (0..100).map(|number| put(format!("{batch}/{number}"), "").op());
        neighbour.txn(txn([], puts, [])).await.expect("written");
    }
    let newest = RangeRequest {
        limit: 1,
        ..sorted()
    };
    let flood = (0..FLOOD).map(|_| {
        let (mut kv, request) = (
            flooder.clone(),
            txn([], [put("flood", "").op(), newest.clone().op()], []),
        );
        tokio::spawn(async move { kv.txn(request).await })
    });
    let _flood: Vec<_> = flood.collect();
    wait_for(&server, "etcd_server_proposals_pending", |pending| {
        pending >= 20.0
    })
    .await;
    // The member queues the command at once, so the revision before it is known.
    let flow = metastore_node::ProposalFlow::default();
    let command = metastore_proto::requests::command(
        metastore_proto::commandpb::command::Request::Put(put("neighbour", "")),
    );
    let permit = server.node.quota().admit(&command).await.expect("admitted");
    let proposed = server.node.propose_for_client(&flow, &permit, command);
    let before = server.node.store().revision();
    let ahead = proposed.await.expect("applied").revision - 1 - before;
    assert!(ahead <= 2, "{ahead} transactions were ahead");
}
