//! A background task that transfers leadership to a member with free disk space when the leader's
//! disk is full.
//!
//! A member of etcd would exit in this situation. Guarantees that nothing changes if no other
//! member has free disk space, or if the disk is full only for a moment.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_proto::Severity;

use crate::leadership::Event;
use crate::peer_check::hello::find_voters;
use crate::replica::Replica;

/// Interval between two checks while the disk is full.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the disk must be full before leadership is transferred. A purge of the log may free
/// disk space meanwhile.
const FULL_GRACE_PERIOD: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until raft is stopped.
pub(crate) async fn transfer_leadership_when_full(replica: Arc<Replica>) {
    let mut full_since = None;
    while !replica.shared.is_stopped() {
        if !replica.disk_space.is_full() {
            full_since = None;
            tokio::select! {
                () = replica.disk_space.wait_full() => {}
                () = replica.shared.wait_stopped() => return,
            }
        }

        tokio::time::sleep(POLL_INTERVAL).await;
        if !(replica.is_leader() && replica.disk_space.is_full()) {
            full_since = None;
            continue;
        }
        let since: &mut Instant = full_since.get_or_insert_with(Instant::now);
        if since.elapsed() < FULL_GRACE_PERIOD {
            continue;
        }

        if let Some(target) = voter_with_disk_space(&replica).await {
            let member = format!("{target:x}");
            tracing::warn!(
                member,
                "disk is full; transferring leadership to a member with free disk space"
            );
            // The next check shows whether the transfer succeeded.
            replica.shared.record(Event::TransferRequested(target));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns the voter with the longest log, of those that have free disk space and are not halted.
async fn voter_with_disk_space(replica: &Replica) -> Option<MemberId> {
    let candidates = find_voters(replica, |hello| {
        hello.has_room && hello.damage < Severity::Halted as u32
    })
    .await;
    replica.most_up_to_date_voter(|id| candidates.contains(&id))
}
