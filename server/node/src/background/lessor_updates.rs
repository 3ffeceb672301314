//! The background task that keeps the lessor up to date. The lessor holds the deadlines of the
//! leases on the leader. When this member becomes the leader, the task *promotes* the lessor, which
//! starts the TTLs of all leases. When the leadership ends, it *demotes* the lessor, which forgets
//! the deadlines. It also tells the lessor about each lease that is granted or revoked.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_state_machine::{ApplyEvent, ApplyEvents};
use tokio::sync::Notify;

use crate::lessor::LeaseState;
use crate::node::Node;

/// Delay before a new leader repeats a failed promotion.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Updates the lessor until the member stops. `events` is the queue in which the state machine
/// reports grants and revocations. After a change of the leader, all leases are extended by
/// `extension`.
pub(crate) async fn run_lessor(node: Node, events: ApplyEvents, extension: Duration) {
    let notify = Arc::new(Notify::new());
    let waker = notify.clone();
    events.set_waker(Arc::new(move || waker.notify_one()));

    let mut status = node.watch_status();
    let mut promoted_term = None;
    while !node.is_stopped() {
        let term = status.borrow_and_update().leading_term();
        if term != promoted_term {
            // The deadlines of the previous term are invalid.
            node.lessor().demote();
            if let Some(term) = term
                && !promote_lessor(&node, term, extension).await
            {
                promoted_term = None;
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
            promoted_term = term;
        }

        tokio::select! {
            () = notify.notified() => {}
            changed = status.changed() => if changed.is_err() { return },
        }

        let drained = events.drain();
        // If the queue has dropped events, the lessor may have missed grants or revocations. So it
        // starts again with the leases of the applied state.
        if let Some(term) = promoted_term
            && drained.lost
        {
            renew_all(&node, term, extension);
        }
        let now = Instant::now();
        for event in drained.events {
            match event {
                ApplyEvent::LeaseGranted { id, ttl } => node.lessor().granted(now, id, ttl),
                ApplyEvent::LeaseRevoked { id } => node.lessor().revoked(id),
                _ => {}
            }
        }
    }
}

/// Promotes the lessor of this new leader, after the member has applied everything that earlier
/// leaders have committed. Returns false if that cannot be confirmed.
///
/// A read barrier is not sufficient, because it only waits for the writes that some client may have
/// seen. The previous leader may have committed the revocation of an expired lease, which this
/// member has not applied yet. A client could then still renew the lease here, and would rely on
/// its new TTL although the lease is about to be revoked.
async fn promote_lessor(node: &Node, term: u64, extension: Duration) -> bool {
    let applied = node.wait_all_applied().await.is_ok();
    if applied {
        renew_all(node, term, extension);
    }
    applied
}

/// Promotes the lessor with all leases of the applied state, which restarts their TTLs.
fn renew_all(node: &Node, term: u64, extension: Duration) {
    let leases = node.view().leases();
    let states = leases.into_iter().map(|lease| LeaseState {
        id: lease.id,
        ttl: lease.ttl,
        remaining: lease.remaining,
    });
    node.lessor()
        .promote(term, Instant::now(), extension, states);
}
