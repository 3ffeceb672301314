//! A background task that watches for a sync of the log that does not return. The log's own thread
//! can report a slow sync only afterwards.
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

use metastore_member_id::MemberId;

use crate::leadership::Event;
use crate::peer_check::hello::find_voters;
use crate::replica::Replica;
use crate::timeouts::{MAX_PEER_SYNC_TIME, SYNC_STALL_TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The duration of a sync after which the first warning is logged. Each further warning follows
/// after twice the time.
const MIN_LOGGED_TIME: Duration = Duration::from_secs(2);

/// Runs until raft is stopped.
pub(crate) async fn watch_syncs(replica: Arc<Replica>) {
    let metrics = replica.log.metrics();
    let mut logged = Duration::ZERO;
    while !replica.shared.is_stopped() {
        tokio::time::sleep(POLL_INTERVAL).await;

        let running = metrics.running_sync_time();
        // A shorter duration means that another sync has begun.
        if running < logged {
            logged = Duration::ZERO;
        }
        if running >= MIN_LOGGED_TIME.max(logged * 2) {
            logged = running;
            tracing::warn!(took = ?running, "fdatasync has not returned; this member stores no writes until it does");
        }

        if running >= SYNC_STALL_TIMEOUT {
            handle_long_sync(&replica).await;
        // The stall ends when no sync is running, or when the last one was short. It does not end
        // between two long syncs that follow each other.
        } else if running.is_zero() || metrics.last_sync_time() < SYNC_STALL_TIMEOUT {
            let was_stalled = replica.is_log_stalled.swap(false, Relaxed);
            if was_stalled {
                tracing::info!("fdatasync has returned; the raft log no longer stalls");
            }
        }
    }
}

/// Marks the log as stalled and transfers leadership, if the other voters keep up.
async fn handle_long_sync(replica: &Replica) {
    let Some(voters) = quorum_that_keeps_up(replica).await else {
        return;
    };
    let was_stalled = replica.is_log_stalled.swap(true, Relaxed);
    if !was_stalled {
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

/// Returns the other voters with quick syncs, if they are a quorum and have continued without this
/// member. They have continued if this member has not synced entries that are committed, or has not
/// synced its vote for a later term.
async fn quorum_that_keeps_up(replica: &Replica) -> Option<BTreeSet<MemberId>> {
    let synced = replica.raft.watch_log_progress().get();
    let lacks_entries = replica.log.committed() > synced.and_then(|synced| synced.last_log_id);
    // The log has a vote at once, and the replica reports it only when it is durable.
    let lacks_vote = replica.log.vote() > Some(replica.vote());
    if !lacks_entries && !lacks_vote {
        return None;
    }

    let is_quick = |millis| Duration::from_millis(millis) < MAX_PEER_SYNC_TIME;
    let voters = find_voters(replica, |hello| {
        hello.has_room && is_quick(hello.sync_millis)
    })
    .await;
    if !replica.view().is_quorum(|id| voters.contains(&id)) {
        return None;
    }
    Some(voters)
}
