//! Updates the lessor after changes of leases and of the leader.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_state_machine::{ApplyEvent, ApplyEvents};
use tokio::sync::Notify;

use crate::lessor::LeaseState;
use crate::node::Node;

/// Delay before a new leader repeats a failed promotion.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the member stops. After a change of the leader, all leases are extended by
/// `extension`.
pub(crate) async fn run_lessor(node: Node, events: ApplyEvents, extension: Duration) {
    let notify = Arc::new(Notify::new());
    let waker = notify.clone();
    events.set_waker(Arc::new(move || waker.notify_one()));
    let mut status = node.watch_status();
    let mut promoted_term = None;
    while !node.is_stopped() {
        let now = status.borrow_and_update().clone();
        let term = now.leading_term();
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

/// Makes this member the primary lessor after it has applied everything that its predecessors
/// committed. Returns false if that cannot be confirmed.
///
/// A read barrier is not sufficient. The predecessor may have committed the revocation of an
/// expired lease, which this member has not applied. A client that could still renew the lease
/// would rely on its new TTL.
async fn promote_lessor(node: &Node, term: u64, extension: Duration) -> bool {
    let applied = node.wait_all_applied().await.is_ok();
    if applied {
        renew_all(node, term, extension);
    }
    applied
}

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
