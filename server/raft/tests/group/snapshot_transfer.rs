//! A transfer of a snapshot waits until the previous snapshot is installed, because both use the same directory.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use metastore_engine::Kind;
use metastore_peer::client_without_identity;
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::{
    LogId, SnapshotChunk, SnapshotHeader, SnapshotProgressRequest, Vote,
};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::member::{until, url, within};
use crate::network::NetworkLink;
use crate::slow_entry::{WAIT, start_deletion};

/// The member that sends the snapshots, and its term.
const SENDER: u64 = 2;
const TERM: u64 = 9;

/// Returns a transfer with one chunk without rows. Unless that is the last chunk, the transfer does not end.
fn chunks(snapshot_id: u64, last: bool) -> impl Stream<Item = SnapshotChunk> {
    let header = SnapshotHeader {
        format: 1,
        vote: Some(Vote {
            term: TERM,
            node_id: SENDER,
            committed: true,
        }),
        snapshot_id,
        last: Some(LogId {
            term: TERM,
            index: 1_000,
        }),
        engine: Kind::Memory.name().to_owned(),
        ..SnapshotHeader::default()
    };
    let chunk = SnapshotChunk {
        header: Some(header),
        last,
        ..SnapshotChunk::default()
    };
    stream::iter([chunk]).chain(stream::pending())
}

/// Waits until the member has stored a chunk of a snapshot.
async fn wait_stored(mut client: PeerClient<Channel>, snapshot_id: u64) {
    loop {
        let progress = client.snapshot_progress(SnapshotProgressRequest { snapshot_id });
        if progress.await.expect("a response").into_inner().chunks > 0 {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_waits_for_the_installation_of_a_cancelled_one() {
    // The member cannot install a snapshot while it applies the deletion.
    let deletion = start_deletion(&[1]).await;
    let (member, gate) = &deletion.members[0];
    let connect = deletion.network.connect(NetworkLink::new(SENDER));
    let client = client_without_identity(connect, url(1), Duration::from_secs(60));
    let send = |snapshot_id, last| {
        let mut client = client.clone();
        tokio::spawn(async move { client.snapshot(chunks(snapshot_id, last)).await })
    };
    let first = send(1, true);
    until("the installation begins", || {
        member.raft.leadership().term >= TERM
    })
    .await;
    first.abort();
    first.await.expect_err("cancelled");

    let _second = send(2, false);
    let stored = timeout(WAIT, wait_stored(client.clone(), 2)).await;
    gate.open();
    assert!(stored.is_err(), "the first snapshot is not installed yet");
    within("the second transfer", wait_stored(client, 2)).await;
}
