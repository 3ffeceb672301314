//! Flags whose effect needs several members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::{Clients, Cluster};
use metastore_proto::etcdserverpb::{StatusRequest, StatusResponse};
use metastore_proto::requests::put;

use crate::three_members;

async fn status(clients: &mut Clients) -> Result<StatusResponse> {
    let response = clients.maintenance.status(StatusRequest {}).await?;
    Ok(response.into_inner())
}

/// Returns the term of a follower before and after it has lost both other members. Waits up to `timeout` for a change.
async fn terms_of_isolated_follower(flag: &str, timeout: Duration) -> Result<(u64, u64)> {
    // With a shorter timeout, a stalled member could cause an election before the kills.
    let spec = three_members(&[flag, "--heartbeat-interval=50", "--election-timeout=2000"]);
    let mut cluster = Cluster::start(&spec).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let mut clients = cluster.clients(follower).await?;
    let before = status(&mut clients).await?.raft_term;
    // The leader is killed last: two members without a leader would elect the next one, which raises the term.
    let other = (leader + 2) % 3;
    for index in [other, leader] {
        cluster.member(index).kill()?;
    }
    let started = Instant::now();
    let mut after = before;
    while after == before && started.elapsed() < timeout {
        tokio::time::sleep(Duration::from_millis(100)).await;
        after = status(&mut clients).await?.raft_term;
    }
    Ok((before, after))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_follower_raises_its_term_only_without_pre_vote() -> Result<()> {
    let (before, after) =
        terms_of_isolated_follower("--pre-vote=true", Duration::from_secs(12)).await?;
    ensure!(before == after, "term {before} became {after}");
    let (before, after) =
        terms_of_isolated_follower("--pre-vote=false", Duration::from_secs(60)).await?;
    ensure!(before < after, "term {before} stayed {after}");
    Ok(())
}

/// Returns how long a put waits without a quorum.
async fn put_timeout(flag: &str) -> Result<Duration> {
    let spec = three_members(&["--heartbeat-interval=100", flag]);
    let mut cluster = Cluster::start(&spec).await?;
    let follower = (cluster.leader().await? + 1) % 3;
    let mut clients = cluster.clients(follower).await?;
    for index in (0..3).filter(|index| *index != follower) {
        cluster.member(index).kill()?;
    }
    let started = Instant::now();
    while status(&mut clients).await?.leader != 0 {
        ensure!(
            started.elapsed() < Duration::from_secs(60),
            "still a leader"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let started = Instant::now();
    let rejection = clients.kv.put(put("a", "1")).await;
    rejection.err().context("a put without a quorum")?;
    Ok(started.elapsed())
}

/// etcd's `ReqTimeout`: five seconds and two elections.
async fn check_request_timeout(max_delay: Duration) -> Result<()> {
    for (flag, min) in [
        ("--election-timeout=500", 6),
        ("--election-timeout=2000", 9),
    ] {
        let elapsed = put_timeout(flag).await?;
        let min = Duration::from_secs(min);
        ensure!(
            (min..min + max_delay).contains(&elapsed),
            "{flag}: {elapsed:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_waits_for_two_elections_and_five_seconds() -> Result<()> {
    check_request_timeout(Duration::from_secs(60)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_a_request_fails_soon_after_its_timeout() -> Result<()> {
    check_request_timeout(Duration::from_millis(2500)).await
}

/// Returns how long a cluster has no leader after a restart with these flags.
async fn time_without_leader_after_restart(flags: &[&str]) -> Result<Duration> {
    let mut cluster = Cluster::start(&three_members(&[])).await?;
    cluster.leader().await?;
    for index in 0..3 {
        let member = cluster.member(index);
        member.kill()?;
        member.flags_mut().extend(flags.iter().map(Into::into));
    }
    let started = Instant::now();
    for index in 0..3 {
        cluster.member(index).launch()?;
    }
    // Members are ready when they have a leader.
    for index in 0..3 {
        cluster.member(index).ready().await?;
    }
    Ok(started.elapsed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_cluster_waits_for_the_election_timeout_only_without_the_advance() -> Result<()>
{
    // The longest timeout that a member accepts. Members campaign a heartbeat interval apart, so no vote is split.
    let with_advance = time_without_leader_after_restart(&[
        "--initial-election-tick-advance=true",
        "--heartbeat-interval=1000",
        "--election-timeout=50000",
    ])
    .await?;
    ensure!(
        with_advance < Duration::from_secs(50),
        "advanced: {with_advance:?}"
    );
    let without_advance = time_without_leader_after_restart(&[
        "--initial-election-tick-advance=false",
        "--heartbeat-interval=100",
        "--election-timeout=10000",
    ])
    .await?;
    ensure!(
        without_advance >= Duration::from_secs(10),
        "not advanced: {without_advance:?}"
    );
    Ok(())
}

/// Returns how long a leader keeps a connection to an unresponsive member.
async fn read_timeout_of_leader(flag: &str) -> Result<Duration> {
    let spec = three_members(&["--log-level=debug", flag]);
    let mut cluster = Cluster::start(&spec).await?;
    let leader = cluster.leader().await?;
    let started = Instant::now();
    cluster.member((leader + 1) % 3).pause()?;
    let is_closed = |line: &str| {
        line.contains("a connection to a member has ended") && line.contains("timed out")
    };
    let leader = cluster.member(leader).process()?;
    leader
        .wait_for_line(is_closed, Duration::from_secs(60))
        .await?;
    Ok(started.elapsed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_to_an_unresponsive_member_is_closed_after_raft_read_timeout() -> Result<()> {
    let (short, long) = tokio::join!(
        read_timeout_of_leader("--raft-read-timeout=5s"),
        read_timeout_of_leader("--raft-read-timeout=12s"),
    );
    let (short, long) = (short?.as_secs_f64(), long?.as_secs_f64());
    ensure!(short >= 3.5, "5s: {short}");
    ensure!(long >= 9.0, "12s: {long}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_a_connection_is_closed_soon_after_raft_read_timeout() -> Result<()> {
    for (flag, max) in [
        ("--raft-read-timeout=5s", 8),
        ("--raft-read-timeout=12s", 17),
    ] {
        let elapsed = read_timeout_of_leader(flag).await?;
        ensure!(elapsed < Duration::from_secs(max), "{flag}: {elapsed:?}");
    }
    Ok(())
}
