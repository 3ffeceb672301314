//! A client and fake members. Each member is a function from a request to its response.

mod faults;

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{
    AppendMatched, AppendRequest, AppendResponse, LeaseRenewRequest, LeaseRenewResponse, LogEntry,
    LogId, ProposeRequest, Refusal, append_response, refusal::Reason,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{DuplexStream, split};
use tokio::runtime::Handle;

use super::frame::Frame;
use super::frame_reader::FrameReader;
use super::frame_writer::FrameWriter;
use super::*;
use crate::dial::{Connect, PeerStream};
use crate::identity::{LocalIds, PeerHeaderCheck};
use crate::peer_metrics::PeerMetrics;

type TestHandler = Arc<dyn Fn(Frame) -> TestReply + Send + Sync>;

enum TestReply {
    Send(Kind, Vec<u8>),
    Nothing,
    Close,
}

const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

struct Member {
    client: FrameClient,
    metrics: Arc<PeerMetrics>,
    connections: Arc<AtomicUsize>,
}

/// Member 2 of cluster `cluster_id` calls member 3 of cluster 1.
fn member_of(
    cluster_id: u64,
    idle_timeout: Duration,
    handler: impl Fn(Frame) -> TestReply + Send + Sync + 'static,
) -> Member {
    let handler: TestHandler = Arc::new(handler);
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = connections.clone();
    let connect: Connect = Arc::new(move |_| {
        let (client, server) = tokio::io::duplex(32 << 10);
        counted.fetch_add(1, SeqCst);
        let handler = handler.clone();
        let serve = move |upgrade| handle_frames(upgrade, handler.clone());
        tokio::spawn(listen(server, MemberId::new(3), serve));
        Box::pin(async { Ok(Box::new(client) as Box<dyn PeerStream>) })
    });
    let metrics = Arc::new(PeerMetrics::new(Arc::default()));
    Member {
        client: caller(connect, cluster_id, idle_timeout, metrics.clone()),
        metrics,
        connections,
    }
}

fn caller(
    connect: Connect,
    cluster_id: u64,
    idle_timeout: Duration,
    metrics: Arc<PeerMetrics>,
) -> FrameClient {
    let dialer = PeerDialer {
        purpose: Purpose::Control,
        connect,
        urls: Arc::new(ArcSwap::from_pointee(vec!["http://there".to_owned()])),
        from: LocalIds {
            cluster: cluster_id,
            member: MemberId::new(2),
            process: 1,
        },
        to: MemberId::new(3),
        idle_timeout,
    };
    FrameClient::new(dialer, metrics, Handle::current(), Arc::new(|| None))
}

fn member(handler: impl Fn(Frame) -> TestReply + Send + Sync + 'static) -> Member {
    member_of(1, IDLE_TIMEOUT, handler)
}

/// Serves one connection to the peer port of a member of cluster 1, and spawns `serve` if it is upgraded.
async fn listen<F>(stream: DuplexStream, member_id: MemberId, serve: impl Fn(PeerUpgrade) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let check = PeerHeaderCheck::new(1, member_id);
    let service = service_fn(move |request| {
        let (response, upgrade) = PeerUpgrade::accept(&check, request);
        if let Some(upgrade) = upgrade {
            tokio::spawn(serve(upgrade));
        }
        std::future::ready(Ok::<_, std::convert::Infallible>(response))
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    // The client's test checks how the connection ends.
    let _ = connection.await;
}

async fn handle_frames(upgrade: PeerUpgrade, handler: TestHandler) {
    assert_eq!((upgrade.from.member.get(), upgrade.from.process), (2, 1));
    let (read_half, write_half) = split(upgrade.into_stream().await.expect("upgraded"));
    let mut frame_reader = FrameReader::new(read_half, Bytes::new());
    let frame_writer = FrameWriter::new(write_half);
    poll_fn(|context| {
        loop {
            let drained = frame_writer.poll_flush(context);
            match frame_reader.poll_frame(context) {
                Poll::Ready(Ok(Some(frame))) => {
                    let number = frame.number;
                    match handler(frame) {
                        TestReply::Send(kind, body) => {
                            frame_writer.put_encoded(kind, number, &body).expect("open");
                        }
                        TestReply::Nothing => {}
                        TestReply::Close => return Poll::Ready(()),
                    }
                }
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending if drained.is_ready() => {
                    std::task::ready!(frame_writer.poll_flush(context)).expect("open");
                    return Poll::Pending;
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    })
    .await;
}

/// Returns the response to a renewal, with the lease's id as its TTL.
fn renewal(id: i64) -> Vec<u8> {
    let response = LeaseRenewResponse {
        leader: true,
        ttl: id,
        ..LeaseRenewResponse::default()
    };
    response.encode_to_vec()
}

fn renews(frame: Frame) -> TestReply {
    let request = LeaseRenewRequest::decode(frame.body).expect("a request");
    TestReply::Send(Kind::Response, renewal(request.id))
}

/// Returns a member that reacts to its first request with `first`, and then renews leases.
fn member_after(first: TestReply) -> Member {
    let first = Mutex::new(Some(first));
    member(move |frame| first.lock().take().unwrap_or_else(|| renews(frame)))
}

async fn renew(client: &FrameClient, id: i64) -> Result<i64, CallError> {
    let request = LeaseRenewRequest { id };
    let response: LeaseRenewResponse = client.call(Kind::LeaseRenew, &request).await?;
    Ok(response.ttl)
}

#[tokio::test]
async fn matches_responses_to_requests_on_one_connection() {
    let member = member(renews);
    let calls = (0..500).map(|id| renew(&member.client, id));
    let responses = join_all(calls).await;
    assert!(responses.into_iter().flatten().eq(0..500));
    assert_eq!(member.connections.load(SeqCst), 1);
    let counted = &member.metrics;
    assert!(counted.active_for().is_some());
    assert!(counted.sent_bytes.get() > 500 * 13 && counted.received_bytes.get() > 500 * 13);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_request_does_not_affect_other_responses() {
    let member = member_after(TestReply::Nothing);
    let timeout = Duration::from_millis(20);
    let result = tokio::time::timeout(timeout, renew(&member.client, 1)).await;
    assert!(result.is_err());
    assert_eq!(renew(&member.client, 2).await.expect("a response"), 2);
}

#[tokio::test]
async fn a_broken_connection_is_reported_and_replaced() {
    let member = member_after(TestReply::Close);
    assert!(matches!(
        renew(&member.client, 1).await,
        Err(CallError::Lost)
    ));
    assert_eq!(renew(&member.client, 2).await.expect("a response"), 2);
    assert_eq!(member.connections.load(SeqCst), 2);
    assert_eq!(member.metrics.receive_failures.get(), 1);
}

#[tokio::test]
async fn a_member_of_another_cluster_is_rejected_with_the_reason() {
    let member = member_of(7, IDLE_TIMEOUT, renews);
    let error = renew(&member.client, 1).await.expect_err("rejected");
    assert!(matches!(error, CallError::NotSent(_)), "{error}");
    let mismatch = "cluster ID mismatch: 7 is not 1";
    assert!(error.to_string().contains(mismatch), "{error}");
    assert_eq!(member.metrics.send_failures.get(), 1);
    let reason = member.client.rejection_reason().await.expect("rejected");
    assert!(reason.contains(mismatch), "{reason}");
}

#[tokio::test]
async fn an_accepting_or_unreachable_member_has_no_rejection_reason() {
    assert_eq!(member(renews).client.rejection_reason().await, None);
    let unreachable: Connect = Arc::new(|_| {
        let error = std::io::ErrorKind::ConnectionRefused;
        Box::pin(async move { Err(error.into()) })
    });
    let client = caller(
        unreachable,
        1,
        IDLE_TIMEOUT,
        Arc::new(PeerMetrics::new(Arc::default())),
    );
    assert_eq!(client.rejection_reason().await, None);
}

#[tokio::test]
async fn messages_larger_than_all_buffers_arrive_in_both_directions() {
    let member = member(|frame| TestReply::Send(Kind::Response, frame.body.to_vec()));
    let entry = Bytes::from((0..9_000_000).map(|byte| byte as u8).collect::<Vec<_>>());
    let request = ProposeRequest { entry, term: 7 };
    let calls = (0..3).map(|_| {
        member
            .client
            .call::<ProposeRequest>(Kind::Propose, &request)
    });
    for response in join_all(calls).await {
        assert!(response.expect("a response") == request, "it differs");
    }
}

#[tokio::test(start_paused = true)]
async fn closes_a_connection_that_does_not_respond_to_pings() {
    for idle_timeout in [5, 20].map(Duration::from_secs) {
        let pings = Arc::new(AtomicUsize::new(0));
        let counted = pings.clone();
        let member = member_of(1, idle_timeout, move |frame| {
            if frame.kind == Kind::Ping {
                counted.fetch_add(1, SeqCst);
            }
            TestReply::Nothing
        });
        let since = tokio::time::Instant::now();
        let result = renew(&member.client, 1).await;
        assert!(matches!(result, Err(CallError::Lost)));
        let took = since.elapsed();
        assert!(
            took >= idle_timeout / 5 * 4 && took <= idle_timeout / 5 * 6,
            "--raft-read-timeout={idle_timeout:?}: closed after {took:?}"
        );
        assert_eq!(pings.load(SeqCst), 1);
    }
}

/// Returns request number `index` of a session, so large that some of them fill any buffer.
fn request(index: u64) -> AppendRequest {
    let entry = LogEntry {
        id: Some(LogId { term: 1, index }),
        data: Bytes::from(vec![0; 1000]),
    };
    AppendRequest {
        entries: vec![entry],
        ..AppendRequest::default()
    }
}

fn matched(body: &[u8]) -> AppendResponse {
    let request = AppendRequest::decode(body).expect("a request");
    let id = request.entries[0].id;
    AppendResponse {
        result: Some(append_response::Result::Matched(AppendMatched { id })),
        ..AppendResponse::default()
    }
}

/// Sends these requests in one session, and returns the responses.
async fn run_session(
    client: &FrameClient,
    indexes: Range<u64>,
) -> Vec<Result<AppendResponse, CallError>> {
    let session = client.session(stream::iter(indexes.map(request))).await;
    session.expect("started").collect().await
}

fn index(response: &AppendResponse) -> u64 {
    match &response.result {
        Some(append_response::Result::Matched(matched)) => matched.id.map_or(0, |id| id.index),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn sessions_return_responses_in_order() {
    let member =
        member(|frame| TestReply::Send(Kind::Response, matched(&frame.body).encode_to_vec()));
    for _ in 0..3 {
        let responses = run_session(&member.client, 0..1000).await;
        let indexes: Vec<_> = responses.iter().flatten().map(index).collect();
        assert!(indexes.into_iter().eq(0..1000));
    }
    assert_eq!(member.connections.load(SeqCst), 1);
}

#[tokio::test]
async fn a_rejection_ends_only_its_session() {
    let member = member(|frame| match index(&matched(&frame.body)) {
        5 => {
            let refusal = Refusal {
                reason: Reason::NoRoom as i32,
                text: "full".to_owned(),
            };
            TestReply::Send(Kind::Error, refusal.encode_to_vec())
        }
        _ => TestReply::Send(Kind::Response, matched(&frame.body).encode_to_vec()),
    });
    let responses = run_session(&member.client, 0..20).await;
    assert_eq!(responses.len(), 6);
    let Some(Err(CallError::Rejected(refusal))) = responses.last() else {
        panic!("{:?}", responses.last());
    };
    assert_eq!(
        (refusal.reason(), refusal.text.as_str()),
        (Reason::NoRoom, "full")
    );
    // Responses of the first session must not be delivered to the second.
    let responses = run_session(&member.client, 30..33).await;
    let indexes: Vec<_> = responses.iter().flatten().map(index).collect();
    assert_eq!(indexes, [30, 31, 32]);
    assert_eq!(member.connections.load(SeqCst), 1);
}

#[tokio::test]
async fn a_response_without_a_request_is_ignored() {
    let (stream, _other_end) = tokio::io::duplex(1 << 10);
    let (_, writing) = split(Box::new(stream) as Box<dyn PeerStream>);
    let connection = OpenConnection::new(FrameWriter::new(writing));
    let (session, mut responses) = connection.start_session(2);
    connection
        .append(session, &AppendRequest::default())
        .expect("written");
    for _ in 0..2 {
        connection.deliver(Frame {
            kind: Kind::Response,
            number: session,
            body: Bytes::new(),
        });
    }
    assert!(responses.try_recv().is_ok());
    assert!(responses.try_recv().is_err());
}
