//! At the end of a term, the decisions of its leader are void, and the writes of clients are in the log exactly once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use metastore_mvcc::Query;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::RangeResponse;
use metastore_proto::requests;
use metastore_raft::ProposeError;
use prost::Message;
use tokio::task::JoinSet;

use crate::load::{check_no_lost_writes, put};
use crate::member::{Member, leader_of, start_all, until, within};

const ALL: [u64; 3] = [1, 2, 3];
/// Clients at each remaining member.
const WRITERS: usize = 10;
/// Maximum time that a write may wait for the next leader: two election timeouts, and a margin for a slow host.
const SUCCESSION: Duration = Duration::from_secs(4);

fn decision(key: &str) -> Command {
    requests::command(Request::Put(requests::put(key.to_owned(), "")))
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
    let (_directory, members) = start_all(&ALL, None).await;
    let (old, followers) = leader_of(&members);
    let term = old.raft.leadership().term;
    for other in &followers {
        old.network_link.disconnect_from(&other.network_link);
    }
    // The old leader appends both to its log before it detects that it has no quorum.
    let (deciding, writing) = (old.raft.clone(), old.raft.clone());
    let decision_result =
        tokio::spawn(async move { deciding.propose_as_leader(term, decision("decided")).await });
    let written = tokio::spawn(put(writing, "written".to_owned(), 8));
    until("another one leads", || {
        ![0, old.id()].contains(&followers[0].leader())
    })
    .await;
    old.network_link.reconnect();

    let decision_result = within("an answer", decision_result)
        .await
        .expect("no panic");
    assert_eq!(decision_result.expect_err("void"), ProposeError::TermEnded);
    let written = within("an answer", written).await.expect("no panic");
    written.expect("the next leader takes it");
    check_no_lost_writes(&["written".to_owned()], &members).await;
    for member in &members {
        assert_eq!(times_written(member, "written"), 1);
        assert_eq!(times_written(member, "decided"), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_of_an_earlier_term_are_rejected() {
    let (_directory, members) = start_all(&ALL, None).await;
    let (first, followers) = leader_of(&members);
    let term = first.raft.leadership().term;
    let decide = |term, key: &str| first.raft.propose_as_leader(term, decision(key));
    let result = within("a decision", decide(term, "valid")).await;
    result.expect("committed").expect("applied");

    for next in [followers[0], first] {
        let leader = leader_of(&members).0;
        within(
            "leadership moves",
            leader.raft.transfer_leadership_to(next.id()),
        )
        .await;
        until("all members know it", || {
            members.iter().all(|member| member.leader() == next.id())
        })
        .await;
        let late = within("an answer", decide(term, "late")).await;
        assert_eq!(late.expect_err("void"), ProposeError::TermEnded);
    }
    let now = first.raft.leadership().term;
    assert!(now > term, "{now} follows {term}");
    let result = within("a decision", decide(now, "new")).await;
    result.expect("committed").expect("applied");
    assert_eq!(times_written(first, "late"), 0);
}

/// Writes that were in flight to the leader when it failed go to the next one. None fails, and none is applied twice.
#[tokio::test(flavor = "multi_thread")]
async fn writes_in_progress_survive_a_failed_leader() {
    write_while_the_leader_fails().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "limits real time: make soak"]
async fn soak_writes_in_progress_wait_only_for_the_next_leader() {
    let slowest = write_while_the_leader_fails().await;
    assert!(slowest < SUCCESSION, "a write took {slowest:?}");
}

/// Returns the longest duration of a write.
async fn write_while_the_leader_fails() -> Duration {
    let (_directory, mut members) = start_all(&ALL, None).await;
    let leader = members[0].leader();
    let (stop, mut writers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
    for member in members.iter().filter(|member| member.id() != leader) {
        for writer in 0..WRITERS {
            let name = format!("{}/{writer}", member.id());
            writers.spawn(write(member.raft.clone(), name, stop.clone()));
        }
    }
    let index = members.iter().position(|member| member.id() == leader);
    let leader_member = members.remove(index.expect("one leads"));
    until("writes are under way", || {
        leader_member.store.revision() > 500
    })
    .await;
    drop(leader_member);
    until("another one leads", || {
        ![0, leader].contains(&members[0].leader())
    })
    .await;
    let revision = members[0].store.revision();
    until("writes go on", || {
        members[0].store.revision() > revision + 200
    })
    .await;
    stop.store(true, SeqCst);
    let mut slowest = Duration::ZERO;
    for (keys, took) in within("the writers end", writers.join_all()).await {
        slowest = slowest.max(took);
        check_no_lost_writes(&keys, &members).await;
        for key in &keys {
            assert_eq!(times_written(&members[0], key), 1, "{key}");
        }
    }
    slowest
}

/// Writes keys below `name` until it is stopped. Returns the keys and the longest duration of a write.
async fn write(
    raft: metastore_raft::RaftHandle,
    name: String,
    stop: Arc<AtomicBool>,
) -> (Vec<String>, Duration) {
    let (mut keys, mut slowest) = (Vec::new(), Duration::ZERO);
    while !stop.load(SeqCst) {
        let (key, since) = (format!("{name}/{}", keys.len()), Instant::now());
        let written = put(raft.clone(), key.clone(), 8).await;
        written.unwrap_or_else(|error| panic!("{key} after {:?}: {error}", since.elapsed()));
        slowest = slowest.max(since.elapsed());
        keys.push(key);
    }
    (keys, slowest)
}
