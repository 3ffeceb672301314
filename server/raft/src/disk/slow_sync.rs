//! Watches for a write to the log that does not return. The log's own thread can report it only
//! afterwards.
//!
//! If the other members keep up meanwhile, this member has stalled: it is not ready, transfers its
//! leadership, and reports no leader.
//!
//! Guarantees that nothing changes if the cluster needs this disk, or if the other disks are slow,
//! too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::leadership::Event;
use crate::replica::Replica;
use crate::timeouts::{MAX_PEER_SYNC_TIME, SYNC_STALL_TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Duration after which the first line is logged. Each further line follows after twice the time.
const MIN_LOGGED_TIME: Duration = Duration::from_secs(2);

/// Runs until the group is stopped.
pub(crate) async fn watch_syncs(replica: Arc<Replica>) {
    let metrics = replica.log.metrics();
    let mut logged = Duration::ZERO;
    while !replica.shared.is_stopped() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let running = metrics.running_sync_time();
        if running < logged {
            logged = Duration::ZERO;
        }
        if running >= MIN_LOGGED_TIME.max(logged * 2) {
            logged = running;
            tracing::warn!(took = ?running, "fdatasync has not returned; this member stores no writes until it does");
        }
        if running >= SYNC_STALL_TIMEOUT {
            handle_long_sync(&replica).await;
        } else if (running.is_zero() || metrics.last_sync_time() < SYNC_STALL_TIMEOUT)
            && replica.is_log_stalled.swap(false, Relaxed)
        {
            tracing::info!("fdatasync has returned; the raft log no longer stalls");
        }
    }
}

async fn handle_long_sync(replica: &Replica) {
    let Some(voters) = quorum_that_keeps_up(replica).await else {
        return;
    };
    if !replica.is_log_stalled.swap(true, Relaxed) {
        tracing::warn!(
            "the raft log stalls while the other members keep up; this member is not ready"
        );
    }
    if replica.is_leader()
        && let Some(target) = replica.most_up_to_date_voter(|id| voters.contains(&id))
    {
        tracing::warn!(
            member = format!("{target:x}"),
            "the raft log stalls; transferring leadership"
        );
        replica.shared.record(Event::TransferRequested(target));
    }
}

/// Returns the other voters with quick syncs, if they are a quorum, and have continued without this
/// member: it has not synced committed entries, or its vote for a later term.
async fn quorum_that_keeps_up(replica: &Replica) -> Option<BTreeSet<u64>> {
    let synced = replica.raft.watch_log_progress().get();
    let lacks_entries = replica.log.committed() > synced.and_then(|synced| synced.last_log_id);
    let lacks_vote = replica.log.vote() > Some(replica.vote());
    if !lacks_entries && !lacks_vote {
        return None;
    }
    let is_quick = |millis| Duration::from_millis(millis) < MAX_PEER_SYNC_TIME;
    let voters = replica
        .find_voters(|hello| hello.has_room && is_quick(hello.sync_millis))
        .await;
    replica
        .view()
        .is_quorum(|id| voters.contains(&id))
        .then_some(voters)
}
