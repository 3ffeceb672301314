//! Lost leaders among members with a long election timeout.

use std::time::Duration;

use crate::load::{Load, check_no_lost_writes};
use crate::member::{Member, start_all, until};

const ALL: [u64; 3] = [1, 2, 3];

fn take_leader(members: &mut Vec<Member>) -> Member {
    let id = members[0].leader();
    let index = members.iter().position(|member| member.id() == id);
    members.remove(index.expect("the leader is a member"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_leader_is_replaced_without_an_election_timeout() {
    // The timeout cannot expire during the test. Members campaign a heartbeat interval apart, so no vote is split.
    let times = (Duration::from_secs(1), Duration::from_secs(3_600));
    let (_directory, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let (id, term) = (leader.id(), leader.raft.leadership().term);
    let load = Load::start(&[&members[0], &members[1]]);
    load.progress(50).await;
    drop(leader);
    until("another member leads", || {
        members
            .iter()
            .all(|member| ![0, id].contains(&member.leader()))
    })
    .await;
    let now = members[0].raft.leadership();
    assert_eq!(now.term, term + 1, "the first election was won: {now:?}");
    let written = load.finish().await;
    check_no_lost_writes(&written.keys, &members).await;
}

/// The follower detects that the leader's connections were closed and that its address refuses connections; the third
/// member does not.
#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_follower_does_not_replace_a_working_leader() {
    let times = (Duration::from_millis(50), Duration::from_secs(5));
    let (_directory, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let previous = leader.raft.leadership();
    leader
        .network_link
        .disconnect_from(&members[0].network_link);
    until("the follower has lost its leader", || {
        members[0].leader() == 0
    })
    .await;
    let load = Load::start(&[&leader, &members[1]]);
    load.progress(100).await;
    assert_eq!(members[1].raft.leadership().leader, previous.leader);
    leader.network_link.reconnect();
    until("the follower hears its leader", || {
        members[0].leader() == previous.leader
    })
    .await;
    assert_eq!(members[0].raft.leadership().term, previous.term);
    members.push(leader);
    let written = load.finish().await;
    check_no_lost_writes(&written.keys, &members).await;
}
