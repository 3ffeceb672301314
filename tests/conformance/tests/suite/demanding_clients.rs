//! Clients that reach the protective limits of HTTP libraries with valid requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::StreamExt;
use metastore_conformance::build::{create_watch, get, watch};
use metastore_conformance::{Session, Setup, check, check_with, expect};
use metastore_harness::BytesCodec;
use metastore_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchResponse};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::Endpoint;

const BURST: i64 = 30_000;

/// Sends each request in a frame of its own, as Go does, and returns as many responses. Reads them only when nothing more
/// can be sent, so that the requests accumulate in the member.
async fn send_burst<R: Message + Default>(
    t: &Session,
    path: &'static str,
    requests: impl Iterator<Item = impl Message>,
) -> Result<Vec<R>> {
    let requests: Vec<Bytes> = requests
        .map(|request| request.encode_to_vec().into())
        .collect();
    let count = requests.len();
    let endpoint = Endpoint::from_shared(t.url().to_owned())?.initial_stream_window_size(64 << 10);
    let channel = endpoint.connect().await?;
    let same_connection = t.over(channel.clone()).unrecorded();
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let requests = futures::stream::iter(requests).then(move |request| {
        counter.fetch_add(1, Relaxed);
        async {
            // tonic joins the messages that are available together.
            tokio::task::yield_now().await;
            request
        }
    });
    let requests = Request::new(requests.chain(futures::stream::pending()));
    let mut grpc = Grpc::new(channel);
    grpc.ready().await?;
    let response = grpc.streaming(requests, path.parse()?, BytesCodec).await?;
    while sent.swap(0, Relaxed) > 0 {
        same_connection.range(get("a")).await?;
    }
    let (mut stream, mut responses) = (response.into_inner(), Vec::new());
    while responses.len() < count {
        responses.push(R::decode(stream.message().await?.context("a response")?)?);
    }
    Ok(responses)
}

#[test]
fn a_burst_of_renewals_is_answered_in_order() -> Result<()> {
    check(async |t| {
        for id in 1..=8 {
            t.lease_grant(600, id).await?;
        }
        // A follower of etcd forwards one renewal at a time.
        let count = if t.size() == 1 { BURST } else { 1_500 };
        let ids = (0..count).map(|number| 1 + number % 9);
        let requests = ids.clone().map(|id| LeaseKeepAliveRequest { id });
        let responses: Vec<LeaseKeepAliveResponse> =
            send_burst(t, "/etcdserverpb.Lease/LeaseKeepAlive", requests).await?;
        for (id, response) in ids.zip(responses) {
            expect("renewed", (response.id, response.ttl > 0), (id, id <= 8))?;
        }
        Ok(())
    })
}

#[test]
fn a_burst_of_watch_requests_is_answered_in_order() -> Result<()> {
    check_with(&Setup::single(), async |t| create_watches(t, BURST).await)
}

#[test]
#[ignore = "fills the processor for a long time; make soak runs it"]
fn a_burst_creates_a_hundred_thousand_watches() -> Result<()> {
    check(async |t| create_watches(t, 100_000).await)
}

async fn create_watches(t: &Session, count: i64) -> Result<()> {
    let requests = (0..count).map(|number| create_watch(watch(format!("{number:x}"))));
    let responses: Vec<WatchResponse> =
        send_burst(t, "/etcdserverpb.Watch/Watch", requests).await?;
    for (id, response) in (0..).zip(responses) {
        expect("created", (response.watch_id, response.created), (id, true))?;
    }
    Ok(())
}

async fn connect(url: &str) -> Result<TcpStream> {
    Ok(TcpStream::connect(url.trim_start_matches("http://")).await?)
}

/// Starts and cancels 10,000 calls in one write, and checks that the connection is still served.
pub(crate) async fn cancel_many_calls(url: &str) -> Result<()> {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    const END_HEADERS: u8 = 4;
    const ACK: u8 = 1;
    const CANCEL: [u8; 4] = [0, 0, 0, 8];
    // POST, http, and uncompressed values of `:authority`, `:path` and `content-type`.
    const RANGE: &[u8] =
        b"\x83\x86\x01\x01a\x04\x16/etcdserverpb.KV/Range\x0f\x10\x10application/grpc";
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let head = [0, 0, payload.len() as u8, kind, flags];
        [&head[..], &stream.to_be_bytes(), payload].concat()
    };
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    for stream in (1..).step_by(2).take(10_000) {
        bytes.extend(frame(HEADERS, END_HEADERS, stream, RANGE));
        bytes.extend(frame(RST_STREAM, 0, stream, &CANCEL));
    }
    bytes.extend(frame(PING, 0, 0, &[0; 8]));
    let mut connection = connect(url).await?;
    let (mut reader, mut writer) = connection.split();
    let pong = async {
        loop {
            let mut head = [0; 9];
            reader.read_exact(&mut head).await?;
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            reader.read_exact(&mut payload).await?;
            ensure!(head[3] != GOAWAY, "closed: {}", payload.escape_ascii());
            if head[3..5] == [PING, ACK] {
                return Ok(());
            }
        }
    };
    let (written, answered) = tokio::join!(writer.write_all(&bytes), pong);
    answered?;
    Ok(written?)
}

#[test]
fn a_client_that_cancels_many_calls_stays_connected() -> Result<()> {
    check_with(&Setup::single(), async |t| cancel_many_calls(t.url()).await)
}

#[test]
fn a_client_that_reads_after_an_oversized_body_gets_the_response() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // More than the buffers of the sockets can take.
        let json = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(24 << 20));
        let length = json.len();
        for rest in [
            format!("Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n{json}\r\n0\r\n\r\n"),
            format!("Connection: close\r\nContent-Length: {length}\r\n\r\n{json}"),
        ] {
            let request = format!("POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\n{rest}");
            let mut connection = connect(t.url()).await?;
            connection.write_all(request.as_bytes()).await?;
            let mut status = [0; 12];
            connection.read_exact(&mut status).await?;
            expect("status", str::from_utf8(&status)?, "HTTP/1.1 429")?;
        }
        Ok(())
    })
}
