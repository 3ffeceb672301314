//! A transfer of leadership that fails.

use futures::FutureExt as _;

use crate::load::put;
use crate::member::{leader_of, start_all, until, within};

/// Only the leader reaches a quorum, so no other member can end the transfer with an election.
#[tokio::test]
async fn a_leader_continues_when_the_target_does_not_campaign() {
    let (_directory, members) = start_all(&[1, 2, 3, 4, 5], None).await;
    let (leader, followers) = leader_of(&members);
    for one in &followers {
        for other in &followers {
            one.network_link.disconnect_from(&other.network_link);
        }
    }
    let write = || put(leader.raft.clone(), "key".to_owned(), 8);
    within("a put", write()).await.expect("acknowledged");
    let term = leader.raft.leadership().term;
    let target = followers[0];
    let has_log = async {
        while leader
            .raft
            .progress(target.id())
            .await
            .is_ok_and(|log| log.replicated == 0)
        {}
    };
    within("the target has the log", has_log).await;
    // This runtime also carries the connections, so the leader cannot notice the loss before the transfer has begun.
    target.network_link.disconnect();
    let _ = leader
        .raft
        .transfer_leadership_to(target.id())
        .now_or_never();
    until("the leader is elected again", || {
        leader.leader() == leader.id() && leader.raft.leadership().term > term
    })
    .await;
    within("a put", write()).await.expect("acknowledged");
}
