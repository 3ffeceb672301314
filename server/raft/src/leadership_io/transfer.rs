//! Transfers leadership and waits for the result: before the leader stops, when it is removed, or
//! on the request of a client.

use std::time::{Duration, Instant};

use metastore_member_id::MemberId;

use crate::leadership::Event;
use crate::replica::{PeerView, Replica};

/// Interval between two checks of whether a member has become a voter.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Transfers leadership to the voter with the longest log, of those for which `is_candidate`
/// returns true. Resolves when the attempt has ended, or at once if this member does not lead or no
/// other member can.
pub(crate) async fn transfer_leadership(
    replica: &Replica,
    is_candidate: impl Fn(MemberId) -> bool,
) {
    while replica.is_leader() {
        let can_lead = |id| is_candidate(id) && replica.is_reachable(id);
        match replica.most_up_to_date_voter(can_lead) {
            Some(target) => return wait_for_transfer(replica, target).await,
            None if has_pending_promotion(replica) => tokio::time::sleep(POLL_INTERVAL).await,
            None => return,
        }
    }
}

/// Transfers leadership to `target` if this member leads. Resolves when `target` leads; the caller
/// limits the time.
pub(crate) async fn transfer_leadership_to(replica: &Replica, target: MemberId) {
    while replica.shared.leadership().leader != Some(target) {
        let votes = replica.other_voters().contains(&target);
        // This is false if entries do not reach the target, or if the target has given up an
        // earlier leadership because its own entries did not get through.
        let can_replicate = replica.shared.replication.can_follower_replicate(target);
        // The leader accepts no writes during a transfer, so none begins that would fail.
        if votes && can_replicate && replica.has_caught_up(target) {
            let attempt = async {
                wait_for_transfer(replica, target).await;
                let mut leadership = replica.shared.watch_leadership();
                let _ = leadership.wait_for(|now| now.leader == Some(target)).await;
            };
            // A failed attempt costs an election. As with etcd, a client's request times out before
            // the next one.
            let _ = tokio::time::timeout(replica.timeouts.request_timeout, attempt).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Requests a transfer, and resolves when a later term has a leader. That is this member again if
/// the transfer has failed.
async fn wait_for_transfer(replica: &Replica, target: MemberId) {
    let local_id = replica.shared.member_id;
    let since = Instant::now();
    let local_member_id = format!("{local_id:x}");
    tracing::info!(
        local_member_id,
        current_leader_member_id = local_member_id,
        transferee_member_id = format_args!("{target:x}"),
        "leadership transfer starting"
    );

    let mut leadership = replica.shared.watch_leadership();
    let term = leadership.borrow().term;
    replica.shared.record(Event::TransferRequested(target));
    let elected = leadership.wait_for(|now| now.leader.is_some() && now.term > term);
    let leader = elected.await.ok().and_then(|now| now.leader);

    if let Some(leader) = leader
        && leader != local_id
    {
        tracing::info!(
            local_member_id,
            old_leader_member_id = local_member_id,
            new_leader_member_id = format_args!("{leader:x}"),
            took = ?since.elapsed(),
            "leadership transfer finished"
        );
    }
}

/// Returns whether a reachable member is about to become a voter: the table of members lists it as
/// one and it has caught up, but raft has not given it its vote yet.
fn has_pending_promotion(replica: &Replica) -> bool {
    let members = replica.shared.members();
    let voters = replica.other_voters();
    let local_id = replica.shared.member_id;
    members.iter().any(|member| {
        let id = MemberId::new(member.id);
        let is_pending = !member.is_learner && id != local_id && !voters.contains(&id);
        is_pending && replica.has_caught_up(id)
    })
}
