//! The messages with which members find out whether entries get through: pings, and the report that
//! a leader requests from a follower that acknowledges nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_peer::{FrameClient, Kind};
use metastore_proto::Severity;
use metastore_proto::peerpb::{
    ReadIndexRequest, ReadIndexResponse, ReplicationQuery, ReplicationReport,
};
use tokio::time::timeout;

use super::progress::Answer;
use crate::replica::Replica;
use crate::timeouts::MAX_PEER_SYNC_TIME;

/// A large ping needs several packets, even with jumbo frames.
const LARGE_PING_BYTES: usize = 32 << 10;
/// A sync counts as long from this duration on. A shorter sync ends before the next check, which
/// then sees its result.
const MIN_LONG_SYNC_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) enum Ping {
    /// An empty ping, sent over the connection for heartbeats.
    Small,
    /// A large ping, sent over the connection for entries, which is idle between followers.
    Large,
}

/// Returns this member's response to a query of its leader, or of a former one.
pub(crate) async fn respond(replica: &Replica, query: ReplicationQuery) -> ReplicationReport {
    let mut probed = replica.other_voters();
    probed.retain(|id| query.probed.contains(&id.get()));
    let reached = ping(replica, &probed, Ping::Large).await;

    let syncs = replica.log.metrics();
    let can_lead = syncs.last_sync_time().max(syncs.running_sync_time()) < MAX_PEER_SYNC_TIME
        && !replica.disk_space.is_full()
        && replica.shared.damage.severity() < Severity::Halted
        && !replica.shared.replication.cannot_replicate()
        && !replica.shared.is_stopped();
    ReplicationReport {
        arrivals: arrivals(replica),
        waits_for_disk: is_waiting_for_disk(replica),
        can_lead,
        reached: reached.into_iter().map(MemberId::get).collect(),
    }
}

/// Asks a follower for its report. The follower first sends large pings to the voters in `probed`.
pub(super) async fn ask(replica: &Replica, id: MemberId, probed: &[MemberId]) -> Answer {
    let Some(links) = replica.links(id) else {
        return Answer::Missing;
    };
    let mut limit = response_timeout(replica);
    if !probed.is_empty() {
        limit += ping_timeout(replica, Ping::Large);
    }

    // The query travels in a request of the kind `ReadIndex`. Earlier versions know only the field
    // `visible`, with which they respond at once, and without a report.
    let request = ReadIndexRequest {
        visible: true,
        asks_process: false,
        replication: Some(ReplicationQuery {
            probed: probed.iter().map(|id| id.get()).collect(),
        }),
    };

    let call = links
        .control
        .call::<ReadIndexResponse>(Kind::ReadIndex, &request);
    match timeout(limit, call).await {
        Ok(Ok(response)) => response
            .replication
            .map_or(Answer::Unsupported, Answer::Report),
        _ => Answer::Missing,
    }
}

/// Returns those of the members that respond to a ping.
pub(super) async fn ping(
    replica: &Replica,
    members: &[MemberId],
    size: Ping,
) -> BTreeSet<MemberId> {
    let limit = ping_timeout(replica, size);
    let pings = members.iter().map(async |id| {
        let links = replica.links(*id)?;
        let response = match size {
            Ping::Small => timeout(limit, send_ping(links.control, 0)).await,
            Ping::Large => timeout(limit, send_ping(links.log, LARGE_PING_BYTES)).await,
        };
        (response == Ok(true)).then_some(*id)
    });
    join_all(pings).await.into_iter().flatten().collect()
}

async fn send_ping(client: FrameClient, bytes: usize) -> bool {
    let padding = Bytes::from(vec![0; bytes]);
    client.call::<()>(Kind::Ping, &padding).await.is_ok()
}

fn response_timeout(replica: &Replica) -> Duration {
    replica.timeouts.election_timeout / 2 + replica.peers.longest_round_trip() * 2
}

fn ping_timeout(replica: &Replica, size: Ping) -> Duration {
    match size {
        Ping::Small => replica.timeouts.call_timeout,
        // TCP needs several round trips on an idle connection.
        Ping::Large => replica.timeouts.call_timeout + replica.peers.longest_round_trip() * 4,
    }
}

/// Returns a number that changes when new bytes of an incomplete request or a snapshot arrive.
pub(super) fn arrivals(replica: &Replica) -> u64 {
    let appends = replica.shared.replication.arrivals.lock().count();
    appends + replica.peers.received_snapshot_bytes()
}

/// Returns whether this member's own disk explains that replication makes no progress.
pub(super) fn is_waiting_for_disk(replica: &Replica) -> bool {
    has_long_sync(replica)
        || replica.shared.replication.snapshot_writes.get() > 0
        || replica.disk_space.is_full()
}

pub(super) fn has_long_sync(replica: &Replica) -> bool {
    replica.log.metrics().running_sync_time() >= MIN_LONG_SYNC_TIME
}
