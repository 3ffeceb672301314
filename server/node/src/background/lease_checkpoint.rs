//! The background task that writes checkpoints of leases, if the feature gate LeaseCheckpoint is
//! enabled. The leader regularly stores the remaining TTL of long leases in the log, so that a new
//! leader does not restart their full TTL (etcd: lessor.checkpointScheduledLeases,
//! server/lease/lessor.go).

use std::time::{Duration, Instant};

use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::{LeaseCheckpoint, LeaseCheckpointRequest};
use metastore_proto::requests::command;

use crate::error::Error;
use crate::lessor::InTerm;
use crate::node::Node;

/// Maximum number of leases in a log entry (etcd: maxLeaseCheckpointBatchSize).
const MAX_CHECKPOINTS_PER_ENTRY: usize = 1000;

/// Writes checkpoints for the leases whose TTL is longer than `interval`, until the member stops.
/// The lessor, which keeps the deadlines of the leases, has none on a follower, so a follower
/// writes nothing.
pub(crate) async fn run_lease_checkpointer(node: Node, interval: Duration) {
    let mut tick = tokio::time::interval(interval);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The first tick completes immediately.
    tick.tick().await;

    while !node.is_stopped() {
        tick.tick().await;
        let long_leases = node.lessor().long_leases(interval);
        for ids in long_leases.chunks(MAX_CHECKPOINTS_PER_ENTRY) {
            // These leases cannot be renewed until `end_checkpoint`, because the checkpoint would
            // undo a renewal.
            let remainders = node.lessor().begin_checkpoint(Instant::now(), ids);
            let result = write(&node, remainders).await;
            node.lessor().end_checkpoint(ids);
            if result.is_err() {
                break;
            }
        }
    }
}

/// Proposes one checkpoint. `remainders` has the ID and the remaining seconds of each lease.
async fn write(node: &Node, remainders: InTerm<(i64, i64)>) -> Result<(), Error> {
    if remainders.leases.is_empty() {
        return Ok(());
    }

    let checkpoint = |(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl };
    let checkpoints = remainders.leases.into_iter().map(checkpoint).collect();
    let request = Request::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints });
    node.propose_as_leader(remainders.term, command(request))
        .await?;
    Ok(())
}
