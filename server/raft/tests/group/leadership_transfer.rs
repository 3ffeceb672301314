//! A transfer of leadership that fails.

use std::time::Duration;

use futures::FutureExt as _;

use crate::member::{M1, M2, M3, M4, M5, leader_of, start_all, until, within};

/// Only the leader reaches a quorum, so no other member can end the transfer with an election.
#[tokio::test]
async fn a_leader_continues_when_the_target_does_not_campaign() {
    // The leader must outlast a stalled thread, but the test waits for the end of the transfer.
    let times = (Duration::from_millis(50), Duration::from_secs(2));
    let (_group, members) = start_all(&[M1, M2, M3, M4, M5], Some(times)).await;
    let (leader, followers) = leader_of(&members);
    for one in &followers {
        for other in &followers {
            one.disconnect_from(other);
        }
    }
    leader.put("key").await;
    let term = leader.term();
    let target = followers[0];
    let progress = || leader.raft.progress(target.id());
    let has_log = async { while progress().await.is_ok_and(|log| log.replicated == 0) {} };
    within("the target has the log", has_log).await;
    // This runtime also carries the connections, so the leader cannot notice the loss before the transfer has begun.
    target.network_link.disconnect();
    let _ = leader
        .raft
        .transfer_leadership_to(target.id())
        .now_or_never();
    until("the leader is elected again", || {
        leader.leader() == Some(leader.id()) && leader.term() > term
    })
    .await;
    leader.put("key").await;
}
