//! Invalid data on the peer port after a valid handshake. The sender must receive an error or lose the connection,
//! and the members continue to run.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_harness::requests::{get, put};
use metastore_harness::{Clients, Cluster, Engine, Spec, Target, connect};
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::refusal::Reason;
use metastore_proto::peerpb::{HelloRequest, Refusal, SnapshotChunk};
use prost::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request};

const WAIT: Duration = Duration::from_secs(60);
/// Length (u32), kind (u8), number (u64).
const HEAD_BYTES: usize = 13;
const PING: u8 = 7;
const RESPONSE: u8 = 8;
const REFUSAL: u8 = 9;

struct PeerPort {
    address: String,
    cluster: u64,
    from: u64,
    /// The process of the member `from`. The port accepts no other one under that id.
    process: u64,
    to: u64,
}

impl PeerPort {
    /// Returns the port of the first member, for connections of the second one.
    async fn of(cluster: &Cluster) -> Result<Self> {
        let [first, second, ..] = cluster.members() else {
            unreachable!("there are three")
        };
        let mut client = PeerClient::new(connect(second.peer_url()).await?);
        let hello = client.hello(HelloRequest::default()).await?.into_inner();

        Ok(Self {
            address: first.peer_url().trim_start_matches("http://").to_owned(),
            cluster: cluster.id(),
            from: second.id(),
            process: hello.process.context("a process")?.id,
            to: first.id(),
        })
    }

    /// Requests a connection. Returns it with the head of the response.
    async fn request_connection(&self, headers: &str) -> Result<(TcpStream, String)> {
        let mut stream = TcpStream::connect(&self.address).await?;
        let request = format!("GET /raft/connection HTTP/1.1\r\nHost: x\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        Ok((stream, String::from_utf8(head)?))
    }

    /// Opens a connection like a member.
    async fn open(&self) -> Result<TcpStream> {
        let ids = headers(self.cluster, self.from, self.to);
        let headers = format!("{ids}x-metastore-process: {}\r\n", self.process);
        let (stream, head) = self.request_connection(&headers).await?;
        ensure!(head.starts_with("HTTP/1.1 101 "), "{head}");
        Ok(stream)
    }
}

fn headers(cluster: u64, from: u64, to: u64) -> String {
    format!(
        "Connection: upgrade\r\nUpgrade: metastore-peer/1\r\nx-metastore-cluster: {cluster}\r\n\
         x-metastore-from: {from}\r\nx-metastore-to: {to}\r\n"
    )
}

fn frame(length: u32, kind: u8, body: &[u8]) -> Vec<u8> {
    let number = 1_u64.to_le_bytes();
    [&length.to_le_bytes()[..], &[kind], &number, body].concat()
}

async fn start_with(flags: &[&str]) -> Result<Cluster> {
    Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags(flags)).await
}

/// Starts members that close no connection within [`WAIT`] only because it is silent.
async fn start_cluster() -> Result<Cluster> {
    start_with(&[STABLE_LEADER, "--raft-read-timeout=10m"]).await
}

/// Checks that all members run, serve clients and have not panicked.
async fn check_members(mut cluster: Cluster) -> Result<()> {
    for index in 0..3 {
        let url = cluster.members()[index].client_url().to_owned();
        let mut clients = Clients::new(connect(&url).await?);
        clients.kv.put(put("alive", "yes")).await?;
        let read = clients.kv.range(get("alive")).await?.into_inner();
        ensure!(read.count == 1);
        let lines = cluster.member(index).process()?.lines();
        let panicked = lines.iter().find(|line| line.contains("panicked"));
        ensure!(panicked.is_none(), "member {index}: {panicked:?}");
    }
    Ok(())
}

/// Reads until the member closes the connection.
async fn read_until_closed(mut stream: TcpStream) -> Result<Vec<u8>> {
    let mut response = Vec::new();
    let reading = stream.read_to_end(&mut response);
    // A connection that is reset is closed as well.
    let _ = tokio::time::timeout(WAIT, reading)
        .await
        .context("the connection is still open")?;
    Ok(response)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_connections_without_valid_ids_are_rejected_with_a_reason() -> Result<()> {
    let cluster = start_cluster().await?;
    let port = PeerPort::of(&cluster).await?;
    let (id, from, to) = (port.cluster, port.from, port.to);
    for (headers, status) in [
        (String::new(), "426"),
        (
            "Connection: upgrade\r\nUpgrade: websocket\r\n".to_owned(),
            "426",
        ),
        (
            "Connection: upgrade\r\nUpgrade: metastore-peer/1\r\n".to_owned(),
            "400",
        ),
        (
            headers(id, from, to).replace(&from.to_string(), "-1"),
            "400",
        ),
        (headers(id, from, to), "409"),
        (headers(id ^ 1, from, to), "412"),
        (headers(id, from, to ^ 1), "412"),
    ] {
        let (_, head) = port.request_connection(&headers).await?;
        ensure!(
            head.starts_with(&format!("HTTP/1.1 {status} ")),
            "{headers}{head}"
        );
        ensure!(head.contains("x-metastore-refusal: "), "{head}");
    }
    check_members(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_frame_closes_the_connection() -> Result<()> {
    let cluster = start_cluster().await?;
    let port = PeerPort::of(&cluster).await?;
    let mut random = StdRng::seed_from_u64(9);
    for length in [HEAD_BYTES, 100, 5_000, 200_000] {
        let mut bytes = vec![0; length];
        random.fill_bytes(&mut bytes);
        // The length is valid, but the kind is unknown.
        bytes[3] = 0;
        bytes[4] |= 0x80;
        let mut stream = port.open().await?;
        // The member may close the connection before it has read everything.
        let _ = stream.write_all(&bytes).await;
        let response = read_until_closed(stream).await?;
        ensure!(
            response.is_empty(),
            "{} bytes are answered {response:?}",
            bytes.len()
        );
    }
    for length in [68 << 20, 1 << 30, u32::MAX] {
        let mut stream = port.open().await?;
        stream.write_all(&frame(length, 1, b"")).await?;
        let response = read_until_closed(stream).await?;
        ensure!(
            response.is_empty(),
            "{length} bytes are answered {response:?}"
        );
    }
    check_members(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_peer_message_is_rejected() -> Result<()> {
    let cluster = start_cluster().await?;
    let port = PeerPort::of(&cluster).await?;
    // Requests of each kind with a field that is longer than the body, and an invalid log entry.
    let unfinished = (1..=7).map(|kind| (kind, &b"\x0a\x7f\x01"[..]));
    let bad_entry = (3, &b"\x0a\x03\xff\xff\xff"[..]);
    // Nested groups: decoding each level uses stack memory.
    let groups = [0xfb, 0x01].repeat(100_000);
    let nested = (1..=7).map(|kind| (kind, &groups[..]));
    for (kind, body) in unfinished.chain([bad_entry]).chain(nested) {
        let mut stream = port.open().await?;
        let request = frame(body.len() as u32, kind, body);
        stream.write_all(&request).await?;
        let mut response = [0; HEAD_BYTES];
        tokio::time::timeout(WAIT, stream.read_exact(&mut response)).await??;
        // A ping has no content that could be invalid.
        let expected = if kind == PING { RESPONSE } else { REFUSAL };
        ensure!(
            response[4] == expected,
            "kind {kind} is answered {response:?}"
        );
        if expected == REFUSAL {
            let mut encoded = vec![0; response[0].into()];
            stream.read_exact(&mut encoded).await?;
            let refusal = Refusal::decode(&encoded[..])?;
            ensure!(
                refusal.reason() == Reason::Malformed,
                "kind {kind}: {refusal:?}"
            );
        }
    }
    check_members(cluster).await
}

/// The request may have timed out, so the connection stays open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_without_a_request_is_ignored() -> Result<()> {
    let cluster = start_cluster().await?;
    let mut stream = PeerPort::of(&cluster).await?.open().await?;
    for kind in [RESPONSE, REFUSAL] {
        stream.write_all(&frame(3, kind, b"\x0a\x7f\x01")).await?;
        stream.write_all(&frame(0, PING, b"")).await?;
        let mut response = [0; HEAD_BYTES];
        tokio::time::timeout(WAIT, stream.read_exact(&mut response)).await??;
        ensure!(response[4] == RESPONSE, "a ping is answered {response:?}");
    }
    check_members(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_of_a_silent_connection() -> Result<()> {
    let cluster = start_with(&[]).await?;
    let mut stream = PeerPort::of(&cluster).await?.open().await?;
    stream.write_all(&frame(64 << 20, 1, &[0; 1_000])).await?;
    let started = Instant::now();
    read_until_closed(stream).await?;
    // This is more than twice `--raft-read-timeout`.
    let elapsed = started.elapsed();
    ensure!(
        elapsed < Duration::from_secs(12),
        "closed after {elapsed:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_frame_uses_no_memory_and_closes_the_connection() -> Result<()> {
    let mut cluster = start_with(&[STABLE_LEADER]).await?;
    let port = PeerPort::of(&cluster).await?;
    let process = cluster.member(0).process()?.id();
    let resident = || -> Result<u64> {
        let pages = std::fs::read_to_string(format!("/proc/{process}/statm"))?;
        let pages: u64 = pages.split(' ').nth(1).context("pages")?.parse()?;
        Ok(pages * 4096)
    };
    let before = resident()?;
    let mut streams = Vec::new();
    for _ in 0..200 {
        let mut stream = port.open().await?;
        stream.write_all(&frame(64 << 20, 1, &[0; 1_000])).await?;
        streams.push(stream);
    }
    let growth = resident()?.saturating_sub(before);
    ensure!(
        growth < 64 << 20,
        "{growth} bytes for 200 promises of 64 MiB"
    );
    for stream in streams {
        read_until_closed(stream).await?;
    }
    check_members(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_is_too_large_is_rejected() -> Result<()> {
    let cluster = start_cluster().await?;
    let port = PeerPort::of(&cluster).await?;
    let channel = connect(&format!("http://{}", port.address)).await?;
    let mut client = PeerClient::new(channel).max_encoding_message_size(usize::MAX);
    let chunk = SnapshotChunk {
        rows: vec![0; 67 << 20].into(),
        ..Default::default()
    };
    let mut request = Request::new(tokio_stream::iter([chunk]));
    for (name, id) in [
        ("x-metastore-cluster", port.cluster),
        ("x-metastore-from", port.from),
        ("x-metastore-process", port.process),
        ("x-metastore-to", port.to),
    ] {
        request.metadata_mut().insert(name, id.into());
    }
    let status = client.snapshot(request).await;
    let status = status.err().context("67 MiB are taken")?;
    ensure!(status.code() == Code::OutOfRange, "{status:?}");
    check_members(cluster).await
}
