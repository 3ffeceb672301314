//! Some of five members cannot reach some others.

use std::time::{Duration, Instant};

use metastore_member_id::MemberId;

use crate::load::{Load, check_no_lost_writes, put};
use crate::member::{M1, M2, M3, M4, M5, leader_of, start_all, until, wait_for_leader, within};

const ALL: [MemberId; 5] = [M1, M2, M3, M4, M5];
/// A member without contact to a leader campaigns several times within this time, unless something prevents it.
const ELECTIONS: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_follower_does_not_cause_elections() {
    let (_group, members) = start_all(&ALL, None).await;
    let (leader, followers) = leader_of(&members);
    let (disconnected, rest) = followers.split_first().expect("four others");
    let previous = leader.raft.leadership();
    leader.disconnect_from(disconnected);
    let load = Load::start(&[&[leader][..], rest].concat());
    until("the leader is missed", || disconnected.leader().is_none()).await;
    let since = Instant::now();
    while since.elapsed() < ELECTIONS {
        load.progress(50).await;
    }
    let (now, isolated) = (rest[0].raft.leadership(), disconnected.raft.leadership());
    // On a host that stalls for a second, one election may be due.
    let is_quiet = now.term <= previous.term + 1 && isolated.term <= now.term;
    assert!(
        is_quiet,
        "{previous:?} became {now:?}, disconnected {isolated:?}"
    );
    leader.network_link.reconnect();
    until("a leader is known again", || {
        disconnected.leader().is_some()
    })
    .await;
    load.progress(50).await;
    let written = load.finish().await;
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_follower_of_a_leader_helps_to_elect_another_one() {
    let (_group, members) = start_all(&ALL, None).await;
    let (old, followers) = leader_of(&members);
    let (connected, rest) = followers.split_first().expect("four others");
    rest[0].network_link.disconnect();
    for other in rest {
        old.disconnect_from(other);
    }
    connected.wait_for_successor(old.id()).await;
    connected.put("after").await;
}

/// Otherwise clients that require a leader would keep their watches on it, and miss the writes of the majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_in_the_minority_of_its_leader_reports_no_leader() {
    let (_group, members) = start_all(&ALL, None).await;
    let (old, followers) = leader_of(&members);
    let (connected, rest) = followers.split_first().expect("four others");
    for other in rest {
        old.disconnect_from(other);
        connected.disconnect_from(other);
    }
    until("the leader is lost", || connected.leader().is_none()).await;
    old.network_link.reconnect();
    connected.network_link.reconnect();
    wait_for_leader(&members).await;
}

/// It forwards to the old leader, which appends everything, can commit nothing and does not know the outcome.
#[tokio::test(flavor = "multi_thread")]
async fn writes_reach_the_new_leader_despite_a_connection_to_the_old_one() {
    write_with_a_connection_to_the_old_leader().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "limits real time: make soak"]
async fn soak_writes_reach_the_new_leader_without_a_timeout() {
    let took = write_with_a_connection_to_the_old_leader().await;
    assert!(took < Duration::from_secs(3), "the put took {took:?}");
}

/// Returns the duration of the first put after the election.
async fn write_with_a_connection_to_the_old_leader() -> Duration {
    let (_group, members) = start_all(&ALL, None).await;
    let (old, followers) = leader_of(&members);
    let (connected, rest) = followers.split_first().expect("four others");
    for other in rest {
        old.disconnect_from(other);
    }
    // Each proposal needs a separate entry, because two exceed the maximum size. So no other entry is in flight with
    // them.
    let forwarded = [0, 1].map(|number| {
        let key = format!("forwarded/{number}");
        let put = put(connected.raft.clone(), key.clone(), 700 << 10);
        (key, tokio::spawn(put))
    });
    connected.wait_for_successor(old.id()).await;
    let (elected, since) = (connected.raft.leadership(), Instant::now());
    connected.put("after").await;
    let took = since.elapsed();

    let mut keys = vec!["after".to_owned()];
    for (key, put) in forwarded {
        if within("a response", put).await.expect("no panic").is_ok() {
            keys.push(key);
        }
    }
    let now = connected.raft.leadership();
    assert!(now.term <= elected.term + 1, "{elected:?} became {now:?}");
    old.network_link.reconnect();
    old.wait_for_successor(old.id()).await;
    check_no_lost_writes(&keys, &members).await;
    took
}
