//! Tests the maximum number of snapshots, and slow clients.

use std::time::{Duration, Instant};

use crate::fixture::{TestServer, api_options};
use metastore_api::Options;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use metastore_proto::requests::put;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

/// The maximum number of concurrent snapshots (`MAX_CONCURRENT_SNAPSHOTS`).
const MAX_SNAPSHOTS: usize = 8;
/// Total size of the stored values.
const STORED_BYTES: usize = 12 << 20;
/// A timeout that the tests wait for. A client that reads needs a small part of it for one MiB.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a member with some MiB of values and this timeout for slow clients.
async fn start_with_data(timeout: Duration) -> TestServer {
    let options = Options {
        snapshot_read_timeout: timeout,
        ..api_options()
    };
    let server = TestServer::start_with(options).await;
    let mut kv = server.kv().await;
    for number in 0..STORED_BYTES >> 20 {
        let request = put(format!("key{number}"), vec![7; 1 << 20]);
        kv.put(request).await.expect("put");
    }
    server
}

/// Creates a client with a small flow control window.
async fn client(server: &TestServer) -> MaintenanceClient<Channel> {
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    let endpoint = endpoint.initial_stream_window_size(64 << 10);
    MaintenanceClient::new(endpoint.connect().await.expect("connects"))
}

/// Returns the first chunk of a snapshot and the stream of the others.
async fn begin_snapshot(
    client: &mut MaintenanceClient<Channel>,
) -> Result<(SnapshotResponse, Streaming<SnapshotResponse>), Status> {
    let mut pieces = client.snapshot(SnapshotRequest {}).await?.into_inner();
    let first = pieces.message().await?.expect("a first piece");
    Ok((first, pieces))
}

/// Returns the first chunk as soon as another snapshot is allowed.
async fn begin_when_allowed(
    client: &mut MaintenanceClient<Channel>,
) -> (SnapshotResponse, Streaming<SnapshotResponse>) {
    let since = Instant::now();
    loop {
        match begin_snapshot(client).await {
            Ok(snapshot) => return snapshot,
            Err(status) => assert_eq!(status.code(), Code::ResourceExhausted, "{status}"),
        }
        assert!(since.elapsed().as_secs() < 60, "the limit is still reached");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Begins the maximum number of snapshots, and returns their streams.
async fn begin_all_allowed(
    client: &mut MaintenanceClient<Channel>,
) -> Vec<Streaming<SnapshotResponse>> {
    let mut streams = Vec::new();
    for _ in 0..MAX_SNAPSHOTS {
        streams.push(begin_when_allowed(client).await.1);
    }
    streams
}

/// Reads the rest and returns the number of bytes.
async fn read_remaining(mut pieces: Streaming<SnapshotResponse>) -> Result<usize, Status> {
    let mut bytes = 0;
    while let Some(piece) = pieces.message().await? {
        bytes += piece.blob.len();
    }
    Ok(bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_the_number_of_snapshots() {
    let server = start_with_data(Duration::from_secs(3_600)).await;
    let mut client = client(&server).await;
    let _idle = begin_all_allowed(&mut client).await;
    let error = begin_snapshot(&mut client).await.expect_err("one too many");
    assert_eq!(
        (error.code(), error.message()),
        (Code::ResourceExhausted, "etcdserver: too many requests")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnects_clients_that_do_not_read() {
    let server = start_with_data(READ_TIMEOUT).await;
    let mut client = client(&server).await;
    let idle = begin_all_allowed(&mut client).await;
    // Each of these takes the place of an idle one.
    drop(begin_all_allowed(&mut client).await);
    let (first, pieces) = begin_when_allowed(&mut client).await;
    let bytes = read_remaining(pieces)
        .await
        .expect("on the same connection");
    assert!(first.blob.len() + bytes > STORED_BYTES);
    for pieces in idle {
        read_remaining(pieces).await.expect_err("cut off");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn returns_an_error_to_clients_that_read_too_slowly() {
    let server = start_with_data(Duration::from_secs(3)).await;
    let mut client = client(&server).await;
    let (_, mut pieces) = begin_snapshot(&mut client).await.expect("a snapshot");
    let error = loop {
        // A chunk has 64 KiB, so one MiB takes four seconds.
        tokio::time::sleep(Duration::from_millis(250)).await;
        match pieces.message().await {
            Ok(piece) => assert!(piece.is_some(), "the snapshot is complete"),
            Err(error) => break error,
        }
    };
    assert_eq!(
        (error.code(), error.message()),
        (
            Code::DeadlineExceeded,
            "etcdserver: the snapshot was read too slowly"
        )
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnects_http_1_clients_that_do_not_read() {
    let server = start_with_data(READ_TIMEOUT).await;
    let request =
        "POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}";
    let mut idle = Vec::new();
    for _ in 0..MAX_SNAPSHOTS {
        let stream = TcpStream::connect(server.address()).await;
        let mut stream = stream.expect("connects");
        stream.write_all(request.as_bytes()).await.expect("writes");
        stream.readable().await.expect("a response");
        idle.push(stream);
    }
    let (_, pieces) = begin_when_allowed(&mut client(&server).await).await;
    read_remaining(pieces).await.expect("a snapshot");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_snapshots_no_longer_count_towards_the_limit() {
    let server = start_with_data(Duration::from_secs(3_600)).await;
    let mut client = client(&server).await;
    for _ in 0..10 * MAX_SNAPSHOTS {
        // Some of them are rejected.
        drop(client.snapshot(SnapshotRequest {}).await);
    }
    let (_, pieces) = begin_when_allowed(&mut client).await;
    read_remaining(pieces).await.expect("a snapshot");
}
