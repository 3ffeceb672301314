//! A member joins over a connection that is too slow for the log. In the table of members it is a voter, but not in
//! raft yet.

use std::time::{Duration, Instant};

use futures::FutureExt;
use metastore_proto::commandpb::{MemberAdd, command::Request};

use crate::load::{Load, check_no_lost_writes};
use crate::member::{
    Group, LEASE, M1, M2, Member, put_request, start_all, until, url, wait_until_led_by, within,
};

/// More entries than a member may lack that counts as caught up.
const ENTRIES: usize = 200;
/// Entries within the last election timeout, which is one second here, may also be missing.
const AGE: Duration = Duration::from_millis(1_500);
/// Maximum duration of a put while the new member catches up and becomes a voter.
const MAX_PUT_TIME: Duration = Duration::from_secs(2);

async fn start_alone() -> (Group, Member) {
    let (group, mut members) = start_all(&[M1], None).await;
    (group, members.remove(0))
}

/// Starts a member that leads alone, and one that was added and cannot catch up before the first one's connection is
/// fast again.
async fn start() -> (Group, Vec<Member>) {
    let (group, first) = start_alone().await;
    // The first entry blocks the connection.
    first.propose(put_request("large", 1 << 20)).await;
    let (since, mut entries) = (Instant::now(), 0);
    while entries < ENTRIES || since.elapsed() < AGE {
        first.put("small").await;
        entries += 1;
    }
    first.network_link.set_slow(true);
    let second = add_second(&first, &group).await;
    (group, vec![first, second])
}

/// Adds a member to one that leads alone, and starts it.
async fn add_second(first: &Member, group: &Group) -> Member {
    let addition = MemberAdd {
        member_id: M2.get(),
        peer_urls: vec![url(M2)],
        is_learner: false,
        learners_max: 1,
    };
    first.propose(Request::MemberAdd(addition)).await;
    let second = group.join(M2, &[M1, M2]).await;
    until("the new member responds", || {
        first.raft.active_for(M2).is_some()
    })
    .await;
    second
}

async fn both_vote(members: &[Member]) {
    until("both votes count", || {
        members
            .iter()
            .all(|member| member.raft.voters() == [M1, M2])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_put_is_lost_while_a_slow_member_joins() {
    write_while_a_slow_member_joins().await;
}

/// If its vote counted as soon as the table contains it, no put would be acknowledged before it has caught up.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "limits real time: make soak"]
async fn soak_puts_are_fast_while_a_slow_new_member_joins() {
    let slowest = write_while_a_slow_member_joins().await;
    assert!(slowest < MAX_PUT_TIME, "a put took {slowest:?}");
}

/// Returns the longest duration of a put.
async fn write_while_a_slow_member_joins() -> Duration {
    let (_group, members) = start().await;
    let first = &members[0];
    let load = Load::start(&[first; 4]);
    load.progress(500).await;
    assert_eq!(first.raft.voters(), [M1], "it cannot have caught up");
    first.network_link.set_slow(false);
    both_vote(&members).await;
    load.progress(100).await;
    let written = load.finish().await;
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
    written.slowest_response()
}

/// Without other members there are no heartbeats. They start when a member joins, although nothing is written.
#[tokio::test(flavor = "multi_thread")]
async fn a_sole_leader_sends_heartbeats_to_a_new_member() {
    let (group, first) = start_alone().await;
    tokio::time::sleep(AGE).await;
    let second = add_second(&first, &group).await;
    let members = [first, second];
    both_vote(&members).await;
    wait_until_led_by(&members[1..], M1).await;
    // On a host that stalls, a heartbeat may be late.
    let (since, mut known, mut unknown) = (Instant::now(), 0, 0);
    while since.elapsed() < AGE * 2 {
        match members[1].leader() {
            None => unknown += 1,
            Some(_) => known += 1,
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(known > unknown, "{known} times known, {unknown} times not");
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_only_to_voters() {
    let (_group, members) = start().await;
    let (first, second) = (&members[0], &members[1]);
    // A stopping leader does not wait for a member that is far behind.
    let far = Duration::from_secs(3600);
    within("the transfer ends", first.raft.transfer_leadership(far)).await;
    let raft = first.raft.clone();
    let transfer = tokio::spawn(async move { raft.transfer_leadership_to(M2).await });
    first.put("meanwhile").await;
    assert_eq!(first.leader(), Some(M1), "no other member can lead");
    assert!(!transfer.is_finished(), "it waits for the vote");

    first.network_link.set_slow(false);
    within("leadership moves", transfer)
        .await
        .expect("no panic");
    wait_until_led_by(&members, M2).await;
    both_vote(&members).await;
    // The connection works again.
    second.put("afterwards").await;
    second.transfer_leadership_to(M1).await;
    let keys = ["meanwhile", "afterwards"].map(str::to_owned);
    check_no_lost_writes(&keys, &members).await;
}

/// A read without a round would miss what the clients of the new member can see, and another member could have been elected
/// during a renewal.
#[tokio::test(flavor = "multi_thread")]
async fn reads_and_renewals_wait_only_if_there_are_other_members() {
    let (group, first) = start_alone().await;
    until("no round is needed", || first.raft.has_newest_state()).await;
    first.put("alone").await;
    assert!(first.raft.has_newest_state());
    let renewed = first.raft.renew_lease(LEASE).now_or_never();
    let renewed = renewed.expect("it does not wait").expect("a leader");
    assert_eq!(renewed.map(|renewal| renewal.ttl), Some(60));
    let second = add_second(&first, &group).await;
    let members = [first, second];
    both_vote(&members).await;
    assert!(members.iter().all(|one| !one.raft.has_newest_state()));

    // With a connection, other threads could finish the round before the first poll returns.
    members[0].disconnect_from(&members[1]);
    let renewal = members[0].raft.renew_lease(LEASE).now_or_never();
    assert!(!matches!(renewal, Some(Ok(_))), "a quorum must confirm it");
}
