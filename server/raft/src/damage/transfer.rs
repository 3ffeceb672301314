//! A background task that transfers leadership from a member with damaged files to one with less
//! damage.
//!
//! Guarantees that the member keeps leading as long as no such voter has all committed entries, and
//! that equally damaged members do not pass leadership around.

use std::sync::Arc;
use std::time::Duration;

use metastore_proto::Severity;
use metastore_proto::peerpb::HelloResponse;

use crate::error::DataState;
use crate::leadership::Event;
use crate::peer_check::hello::find_voters;
use crate::replica::Replica;
use crate::wire;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until raft is stopped.
pub(crate) async fn transfer_leadership_when_damaged(replica: Arc<Replica>) {
    let shared = &replica.shared;
    // openraft is asked, because a halted member tells its clients and tasks that there is no
    // leader, even if it leads.
    let is_leading = || replica.view().leader == Some(shared.member_id);
    while !shared.is_stopped() {
        tokio::select! {
            biased;
            () = shared.damage.wait_for(Severity::Repairing) => {}
            () = shared.wait_stopped() => return,
        }

        // The other voters get the time of this sleep to receive the committed entries.
        let committed = replica.log.committed();
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(damage) = shared.damage.worst() else {
            continue;
        };
        if !is_leading() {
            continue;
        }

        let is_halted = damage.severity == Severity::Halted;
        if is_halted && replica.is_sole_voter() {
            // The member exits: no quorum needs this process, and the next process may be able to
            // apply the entry at which this one has halted.
            return replica
                .disk_space
                .set_failed(&damage.cause, DataState::Corrupt);
        }

        // A better leader has less damage and all committed entries. It also needs free disk space
        // (`has_room`), unless this member is halted and so cannot serve at all.
        let is_better = |hello: &HelloResponse| {
            hello.damage < damage.severity as u32
                && (hello.has_room || is_halted)
                && hello.last.map(wire::from_log_id) >= committed
        };
        let candidates = find_voters(&replica, is_better).await;
        if let Some(target) = replica.most_up_to_date_voter(|id| candidates.contains(&id)) {
            let member = format!("{target:x}");
            tracing::warn!(member, "data files are damaged; transferring leadership");
            shared.record(Event::TransferRequested(target));
            tokio::time::sleep(replica.timeouts.max_election_time).await;
            // A failed transfer costs an election, so writes get some time before the next one.
            if is_leading() && !is_halted {
                tokio::time::sleep(replica.timeouts.request_timeout).await;
            }
        }
    }
}
