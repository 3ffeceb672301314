//! Lost leaders among members with a long election timeout.

use std::time::Duration;

use metastore_member_id::MemberId;

use crate::load::{Load, check_no_lost_writes, put};
use crate::member::{M1, M2, M3, Member, start_all, take_leader, until, wait_until_led_by, within};

const ALL: [MemberId; 3] = [M1, M2, M3];

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_leader_is_replaced_without_an_election_timeout() {
    // The timeout cannot expire during the test. Members campaign three heartbeat intervals apart, so no vote is split.
    let times = (Duration::from_secs(1), Duration::from_secs(3_600));
    let (_group, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let (id, term) = (leader.id(), leader.term());
    let load = Load::start(&[&members[0], &members[1]]);
    load.progress(50).await;
    let written = load.finish().await;
    // An append that a follower handles between the poll and the vote would make the first election fail.
    let committed = leader.raft.log_indexes().committed;
    let has_applied = |member: &Member| member.raft.log_indexes().applied >= committed;
    until("the last append", || members.iter().all(has_applied)).await;
    drop(leader);
    tokio::join!(members[0].put("a"), members[1].put("b"));
    for member in &members {
        member.wait_for_successor(id).await;
    }
    let now = members[0].raft.leadership();
    assert_eq!(now.term, term + 1, "the first election was won: {now:?}");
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
    until("the leader is lost", || members[0].leader().is_none()).await;
    let load = Load::start(&[&leader, &members[1]]);
    load.progress(100).await;
    assert_eq!(members[1].leader(), previous.leader);
    leader.network_link.reconnect();
    wait_until_led_by(&members[..1], previous.leader.expect("a leader")).await;
    assert_eq!(members[0].term(), previous.term);
    members.push(leader);
    let written = load.finish().await;
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_lost_on_the_way_to_the_leader_do_not_block_later_writes() {
    // Requests cannot time out during the test.
    let times = (Duration::from_millis(200), Duration::from_secs(3_600));
    let (_group, mut members) = start_all(&ALL, Some(times)).await;
    let leader = take_leader(&mut members);
    let (follower, link) = (&members[0], &members[0].network_link);
    follower.put("first").await;
    let mut lost = Vec::new();
    for key in ["a", "b", "c"] {
        let long_put = put(follower.raft.clone(), key.into(), 1 << 20);
        let cut = within("the entry is lost", link.cut_long_message());
        tokio::join!(biased; cut, async { lost.push(tokio::spawn(long_put)) });
        // A read is repeated until there is a new connection.
        follower.read().await;
    }
    follower.put("later").await;
    // Only the end of the term shows that the leader has not appended them.
    assert!(lost.iter().all(|put| !put.is_finished()));
    leader.transfer_leadership_to(follower.id()).await;
    for put in lost {
        let result = within("the repeated put", put).await;
        assert_eq!(result.expect("no panic"), Ok(()));
    }
}
