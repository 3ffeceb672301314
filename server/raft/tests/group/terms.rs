//! At the end of a term, the decisions of its leader are void, and the writes of clients are in the log exactly once.

use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_mvcc::Query;
use metastore_proto::commandpb::Command;
use metastore_proto::etcdserverpb::RangeResponse;
use metastore_proto::requests::command;
use metastore_raft::ProposeError;
use prost::Message;

use crate::load::{Load, check_no_lost_writes, put};
use crate::member::{
    M1, M2, M3, Member, STABLE_TIMES, leader_of, put_request, start_all, take_leader, until,
    wait_until_led_by, within,
};

const ALL: [MemberId; 3] = [M1, M2, M3];
/// Clients at each remaining member.
const WRITERS: usize = 10;
/// Maximum time that a write may wait for the next leader: two election timeouts, and a margin for a slow host.
const MAX_FAILOVER_TIME: Duration = Duration::from_secs(4);

fn decision(key: &str) -> Command {
    command(put_request(key, 0))
}

/// Returns how often a key was written since it was created; 0 if it does not exist.
fn times_written(member: &Member, key: &str) -> i64 {
    let page = member.store.range(&Query::for_key(key.to_owned()));
    let kvs = page.expect("a page").kvs;
    let response = RangeResponse::decode(&kvs[..]).expect("key-values");
    response.kvs.first().map_or(0, |kv| kv.version)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_client_writes_survive_a_replaced_leader() {
    let (_group, members) = start_all(&ALL, None).await;
    let (old, followers) = leader_of(&members);
    let term = old.term();
    for other in &followers {
        old.disconnect_from(other);
    }
    // The old leader appends both to its log before it detects that it has no quorum.
    let (deciding, writing) = (old.raft.clone(), old.raft.clone());
    let decided =
        tokio::spawn(async move { deciding.propose_as_leader(term, decision("decided")).await });
    let written = tokio::spawn(put(writing, "written".to_owned(), 8));
    followers[0].wait_for_successor(old.id()).await;
    old.network_link.reconnect();

    let decided = within("a response", decided).await.expect("no panic");
    assert_eq!(decided.expect_err("void"), ProposeError::TermEnded);
    let written = within("a response", written).await.expect("no panic");
    written.expect("the next leader takes it");
    check_no_lost_writes(&["written".to_owned()], &members).await;
    for member in &members {
        assert_eq!(times_written(member, "written"), 1);
        assert_eq!(times_written(member, "decided"), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_of_an_earlier_term_are_rejected() {
    let (_group, members) = start_all(&ALL, Some(STABLE_TIMES)).await;
    let (first, followers) = leader_of(&members);
    let term = first.term();
    let decide = |term, key: &str| first.raft.propose_as_leader(term, decision(key));
    let result = within("a decision", decide(term, "valid")).await;
    result.expect("committed").expect("applied");

    for next in [followers[0], first] {
        let leader = leader_of(&members).0;
        leader.transfer_leadership_to(next.id()).await;
        wait_until_led_by(&members, next.id()).await;
        let late = within("a response", decide(term, "late")).await;
        assert_eq!(late.expect_err("void"), ProposeError::TermEnded);
    }
    let now = first.term();
    assert!(now > term, "{now} follows {term}");
    let result = within("a decision", decide(now, "new")).await;
    result.expect("committed").expect("applied");
    assert_eq!(times_written(first, "late"), 0);
}

/// Writes that were in flight to the leader when it failed go to the next one. None fails, and none is applied twice.
#[tokio::test(flavor = "multi_thread")]
async fn writes_in_progress_survive_a_failed_leader() {
    // A request times out after two election timeouts and five seconds. A busy host can stall a member for longer than the default.
    let times = (Duration::from_millis(50), Duration::from_secs(25));
    write_while_the_leader_fails(Some(times)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "limits real time: make soak"]
async fn soak_writes_in_progress_wait_only_for_the_next_leader() {
    let slowest = write_while_the_leader_fails(None).await;
    assert!(slowest < MAX_FAILOVER_TIME, "a write took {slowest:?}");
}

/// Returns the longest duration of a write.
async fn write_while_the_leader_fails(times: Option<(Duration, Duration)>) -> Duration {
    let (_group, mut members) = start_all(&ALL, times).await;
    let leader = take_leader(&mut members);
    let load = Load::start(&[&members[0], &members[1]].repeat(WRITERS));
    until("writes are under way", || leader.store.revision() > 500).await;
    let id = leader.id();
    drop(leader);
    members[0].wait_for_successor(id).await;
    let revision = || members[0].store.revision();
    let elected_at = revision();
    until("writes continue", || revision() > elected_at + 200).await;
    let written = load.finish().await;
    assert!(written.errors.is_empty(), "{:?}", written.errors);
    check_no_lost_writes(written.acknowledged.keys(), &members).await;
    for key in written.acknowledged.keys() {
        assert_eq!(times_written(&members[0], key), 1, "{key}");
    }
    written.slowest_response()
}
