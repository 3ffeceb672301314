//! The background task that revokes expired leases. It runs on every member, and asks the lessor,
//! which keeps the deadlines of the leases. Only the leader's lessor has deadlines, so only the
//! leader proposes revocations.

use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::LeaseRevokeRequest;

use crate::node::Node;

/// The interval at which the task looks for expired leases, as in etcd.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of revocations that are proposed and not yet applied, and so also the most
/// that one tick starts. Many share a log entry, so a hundred thousand leases are revoked within
/// seconds.
const MAX_REVOCATIONS_PER_POLL: usize = 10_000;
/// Delay before a failed revocation is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// Revokes expired leases until the member stops.
///
/// The loop asks the lessor at each tick, even if earlier revocations still wait for a quorum,
/// because that also updates the lessor's clock (`lease_time.rs`). If that clock is not updated for
/// more than a second, it assumes that the process was suspended, and extends all leases by that
/// time.
pub(crate) async fn run_lease_expiry(node: Node) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut revocations = FuturesUnordered::new();

    while !node.is_stopped() {
        tokio::select! {
            _ = tick.tick() => {
                let limit = MAX_REVOCATIONS_PER_POLL.saturating_sub(revocations.len());
                let expired = node.lessor().expired(Instant::now(), limit, RETRY_INTERVAL);
                let term = expired.term;
                revocations.extend(expired.leases.into_iter().map(|id| revoke(&node, term, id)));
            }
            Some(()) = revocations.next() => {}
        }
    }
}

/// Proposes the revocation of a lease as the leader of `term`, with the permissions of root.
async fn revoke(node: &Node, term: u64, id: i64) {
    let request = Request::LeaseRevoke(LeaseRevokeRequest { id });
    let command = Command {
        caller: Some(node.view().auth().root()),
        request: Some(request),
    };
    match node.propose_as_leader(term, command).await {
        Ok(_) => node.metrics().leases_expired.inc(),
        Err(error) => {
            tracing::warn!(lease_id = format_args!("{id:016x}"), %error, "failed to revoke lease");
        }
    }
}
