//! Tests the maximum number of snapshots, and slow clients.

use std::time::Duration;

use crate::fixture::{TestServer, api_options};
use crate::responses::{STALLS, WAITS, wait_for};
use metastore_api::Options;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use metastore_proto::requests::put;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

/// The maximum number of concurrent snapshots.
const MAX_SNAPSHOTS: usize = 8;
/// Total size of the stored values.
const STORED_BYTES: usize = 12 << 20;
/// A timeout that the tests wait for.
const READ_TIMEOUT: Duration = Duration::from_millis(300);

/// Starts a member with some MiB of values and this timeout for slow clients.
async fn start_with_data(timeout: Duration) -> TestServer {
    let options = Options {
        response_stall_timeout: timeout,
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

/// Begins the maximum number of snapshots, and returns their streams.
async fn begin_all_allowed(
    client: &mut MaintenanceClient<Channel>,
) -> Vec<Streaming<SnapshotResponse>> {
    let mut streams = Vec::new();
    for _ in 0..MAX_SNAPSHOTS {
        streams.push(begin_snapshot(client).await.expect("a snapshot").1);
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
    let mut idle = begin_all_allowed(&mut client).await;
    let next = tokio::spawn(async move { begin_snapshot(&mut client).await });
    wait_for(&server, WAITS, |waits| waits == 1.0).await;
    idle.pop();
    next.await.expect("no panic").expect("its turn");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_snapshot_takes_the_place_of_an_unread_one() {
    let server = start_with_data(READ_TIMEOUT).await;
    let mut client = client(&server).await;
    let _idle = begin_all_allowed(&mut client).await;
    let (first, pieces) = begin_snapshot(&mut client).await.expect("a snapshot");
    let bytes = read_remaining(pieces)
        .await
        .expect("on the same connection");
    assert!(first.blob.len() + bytes > STORED_BYTES);
    wait_for(&server, STALLS, |stalls| stalls >= 1.0).await;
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
    let (_, pieces) = begin_snapshot(&mut client(&server).await)
        .await
        .expect("its turn");
    read_remaining(pieces).await.expect("a snapshot");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_snapshots_no_longer_count_towards_the_limit() {
    let server = start_with_data(Duration::from_secs(3_600)).await;
    let mut client = client(&server).await;
    for _ in 0..2 * MAX_SNAPSHOTS {
        drop(client.snapshot(SnapshotRequest {}).await);
    }
    let (_, pieces) = begin_snapshot(&mut client).await.expect("its turn");
    read_remaining(pieces).await.expect("a snapshot");
}
