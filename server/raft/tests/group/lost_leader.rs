//! Lost leaders among members with a long election timeout.

use std::time::Duration;

use crate::load::{Load, check_no_lost_writes};
use crate::member::{start_all, take_leader, until, wait_until_led_by};

const ALL: [u64; 3] = [1, 2, 3];

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_leader_is_replaced_without_an_election_timeout() {
    // The timeout cannot expire during the test. Members campaign three heartbeat intervals apart, so no vote is split.
    let times = (Duration::from_secs(1), Duration::from_secs(3_600));
    let (_group, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let (id, term) = (leader.id(), leader.term());
    let load = Load::start(&[&members[0], &members[1]]);
    load.progress(50).await;
    drop(leader);
    for member in &members {
        member.wait_for_successor(id).await;
    }
    let now = members[0].raft.leadership();
    assert_eq!(now.term, term + 1, "the first election was won: {now:?}");
    let written = load.finish().await;
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
}

/// The follower detects that the leader's connections were closed and that its address refuses connections; the third
/// member does not.
#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_follower_does_not_replace_a_working_leader() {
    let times = (Duration::from_millis(50), Duration::from_secs(5));
    let (_group, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let previous = leader.raft.leadership();
    leader.disconnect_from(&members[0]);
    until("the leader is lost", || members[0].leader() == 0).await;
    let load = Load::start(&[&leader, &members[1]]);
    load.progress(100).await;
    assert_eq!(members[1].leader(), previous.leader);
    leader.network_link.reconnect();
    wait_until_led_by(&members[..1], previous.leader).await;
    assert_eq!(members[0].term(), previous.term);
    members.push(leader);
    let written = load.finish().await;
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
}
