//! Snapshots that arrive at a bad moment.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use metastore_engine::{Keyspace, Kind};
use metastore_member_id::MemberId;
use metastore_peer::{CallChannel, LinkTimeouts, Peers, client_without_identity};
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::{
    AppendRequest, AppendResponse, LogEntry, LogId, SnapshotChunk, SnapshotHeader,
    SnapshotProgressRequest, Vote,
};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::member::{CLUSTER, Group, M1, M2, until, url, within};
use crate::network::{Network, NetworkLink};
use crate::slow_entry::{WAIT, start_deletion};

/// The member that sends the snapshots, and its term.
const SENDER: MemberId = M2;
const TERM: u64 = 9;
const VOTE: Vote = Vote {
    term: TERM,
    node_id: SENDER.get(),
    committed: true,
};
const SNAPSHOT_INDEX: u64 = 1_000;
/// The encoding of an entry without commands.
const BLANK: u8 = 1;

fn log_id(index: u64) -> LogId {
    LogId { term: TERM, index }
}

/// Returns the rows of a state without keys at [`SNAPSHOT_INDEX`]. Its compaction gives it a later revision than the member's.
fn rows() -> Vec<u8> {
    let mut rows = Vec::new();
    for (key, numbers) in [
        ("mvcc/applied", &[TERM, SNAPSHOT_INDEX][..]),
        ("mvcc/compaction/finished", &[100]),
        ("mvcc/compaction/scheduled", &[100]),
    ] {
        rows.push(Keyspace::System as u8);
        for length in [key.len(), size_of_val(numbers)] {
            rows.extend((length as u32).to_le_bytes());
        }
        rows.extend(key.bytes());
        rows.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
    }
    rows
}

/// Returns a transfer with one chunk. Unless that is the last chunk, the transfer does not end.
fn chunks(snapshot_id: u64, last: bool) -> impl Stream<Item = SnapshotChunk> {
    let header = SnapshotHeader {
        // A member that has always been alone stops for a sender that has data, so this one reports none.
        history: Some(Box::default()),
        format: 1,
        vote: Some(VOTE),
        snapshot_id,
        last: Some(log_id(SNAPSHOT_INDEX)),
        engine: Kind::Memory.name().to_owned(),
        ..SnapshotHeader::default()
    };
    let chunk = SnapshotChunk {
        header: Some(header),
        rows: rows().into(),
        checksum: crc32c::crc32c(&rows()),
        last,
        ..SnapshotChunk::default()
    };
    stream::iter([chunk]).chain(stream::pending())
}

/// Waits until the member has stored a chunk of a snapshot.
async fn wait_stored(mut client: PeerClient<CallChannel>, snapshot_id: u64) {
    loop {
        let progress = client.snapshot_progress(SnapshotProgressRequest { snapshot_id });
        if progress.await.expect("a response").into_inner().chunks > 0 {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Both use the same directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_waits_for_the_installation_of_a_cancelled_one() {
    // The member cannot install a snapshot while it applies the deletion.
    let deletion = start_deletion(&[M1]).await;
    let (member, gate) = &deletion.members[0];
    let connect = deletion.group.network.connect(NetworkLink::new(SENDER));
    let client = client_without_identity(connect, url(M1), Duration::from_secs(60));
    let send = |snapshot_id, last| {
        let mut client = client.clone();
        tokio::spawn(async move { client.snapshot(chunks(snapshot_id, last)).await })
    };
    let first = send(1, true);
    until("the installation begins", || member.term() >= TERM).await;
    first.abort();
    first.await.expect_err("cancelled");

    let _second = send(2, false);
    let stored = timeout(WAIT, wait_stored(client.clone(), 2)).await;
    gate.open();
    assert!(stored.is_err(), "the first snapshot is not installed yet");
    within("the second transfer", wait_stored(client, 2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_after_a_snapshot_within_the_log_are_applied() {
    let group = Group::new(Network::new());
    let member = group.join(M1, &[M1, SENDER]).await;
    let connect = group.network.connect(NetworkLink::new(SENDER));
    let times = LinkTimeouts {
        idle: Duration::from_secs(60),
        failover: Duration::from_secs(60),
    };
    let local = metastore_peer::LocalIds {
        cluster: CLUSTER,
        member: SENDER,
        process: 1,
    };
    let peers = Peers::new(local, connect, times, Handle::current());
    let mut links = peers.links(M1, &[url(M1)]);
    let append = async |request: AppendRequest| {
        let request = AppendRequest {
            vote: Some(VOTE),
            ..request
        };
        let response = links
            .control
            .call(metastore_peer::Kind::Heartbeat, &request)
            .await;
        let _: AppendResponse = response.expect("a response");
    };
    let last = SNAPSHOT_INDEX + 10;
    let blank = |index| LogEntry {
        id: Some(log_id(index)),
        data: vec![BLANK].into(),
    };
    append(AppendRequest {
        entries: (0..=last).map(blank).collect(),
        ..AppendRequest::default()
    })
    .await;
    within("the transfer", links.bulk.snapshot(chunks(1, true)))
        .await
        .expect("accepted");
    let has_applied = |index| member.raft.log_indexes().applied == index + 1;
    until("the snapshot is applied", || has_applied(SNAPSHOT_INDEX)).await;
    let end = Some(log_id(last));
    append(AppendRequest {
        prev: end,
        leader_commit: end,
        ..AppendRequest::default()
    })
    .await;
    until("the whole log is applied", || has_applied(last)).await;
}
