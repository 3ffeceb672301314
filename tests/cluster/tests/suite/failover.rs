//! How long writes wait for a new leader. The soak cases compare that with a real etcd in the same run, with the default
//! timeouts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::soak;
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Spec, Target, median_and_range};

const METASTORE: Target = Target::MetaStore(Engine::RocksDb);
const ROUNDS: usize = 10;
/// The longest election timeout that a member accepts.
const MAX_ELECTION_TIMEOUT: Duration = Duration::from_secs(50);
/// Longer than an election that has to be repeated after [`MAX_ELECTION_TIMEOUT`].
const WAIT: Duration = Duration::from_secs(180);
/// After this time without a response, a client sends its request again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The same for measurements. On a busy machine, even a healthy cluster can need longer for each write.
const SOAK_TIMEOUT: Duration = Duration::from_millis(100);
/// The longest time without successful writes after the leader was killed.
const KILLED_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum LeaderFailure {
    Killed,
    Frozen,
}

async fn write(cluster: &Cluster, url: &str, timeout: Duration) -> Result<()> {
    retry("a write", WAIT, async || {
        tokio::time::timeout(timeout, lazy_clients(url)?.kv.put(put("key", "value"))).await??;
        Ok(())
    })
    .await
    .with_context(|| cluster.log_tails(20))
}

/// Returns the times until a write through another member succeeds, in ascending order.
async fn waits(
    spec: &Spec,
    failure: LeaderFailure,
    rounds: usize,
    timeout: Duration,
) -> Result<Vec<Duration>> {
    let mut cluster = Cluster::start(spec).await?;
    let mut waits = Vec::new();
    for _ in 0..rounds {
        let old = leader(&cluster).await?;
        let other_url = cluster.members()[(old + 1) % 3].client_url().to_owned();
        write(&cluster, &other_url, timeout).await?;
        match failure {
            LeaderFailure::Killed => drop(cluster.member(old).kill()?),
            LeaderFailure::Frozen => cluster.member(old).pause()?,
        }
        let started = Instant::now();
        write(&cluster, &other_url, timeout).await?;
        waits.push(started.elapsed());
        match failure {
            LeaderFailure::Killed => cluster.member(old).start().await?,
            LeaderFailure::Frozen => cluster.member(old).resume()?,
        }
        let old_url = cluster.members()[old].client_url().to_owned();
        write(&cluster, &old_url, timeout).await?;
    }
    waits.sort_unstable();
    Ok(waits)
}

/// Returns the medians of etcd and of MetaStore.
async fn compare(description: &str, failure: LeaderFailure) -> Result<(Duration, Duration)> {
    let (etcd, metastore) = (Spec::new(Target::Etcd, 3), Spec::new(METASTORE, 3));
    let (etcd, metastore) = tokio::try_join!(
        waits(&etcd, failure, ROUNDS, SOAK_TIMEOUT),
        waits(&metastore, failure, ROUNDS, SOAK_TIMEOUT)
    )?;
    let [etcd_ms, metastore_ms] = [&etcd, &metastore].map(|waits| {
        let milliseconds = waits.iter().map(|wait| wait.as_secs_f64() * 1e3);
        median_and_range(&milliseconds.collect::<Vec<_>>())
    });
    soak::report(&format!(
        "{description} {ROUNDS} times: a write waits {metastore_ms} ms, with etcd {etcd_ms} ms"
    ));
    Ok((etcd[ROUNDS / 2], metastore[ROUNDS / 2]))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_before_the_election_timeout() -> Result<()> {
    // Candidates start one heartbeat after another, so a long interval avoids split votes.
    let flags = [
        "--heartbeat-interval=500".to_owned(),
        format!("--election-timeout={}", MAX_ELECTION_TIMEOUT.as_millis()),
    ];
    let spec = Spec::new(METASTORE, 3).with_flags(flags);
    let wait = waits(&spec, LeaderFailure::Killed, 3, TIMEOUT).await?[1];
    // The timeout starts with the last heartbeat before the kill.
    ensure!(
        wait < MAX_ELECTION_TIMEOUT * 9 / 10,
        "writes waited {wait:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_a_killed_leader_is_replaced_within_a_second() -> Result<()> {
    let (_, metastore) = compare("leader killed", LeaderFailure::Killed).await?;
    ensure!(metastore < KILLED_MAX, "writes waited {metastore:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_a_frozen_leader_is_replaced_as_soon_as_in_etcd() -> Result<()> {
    let (etcd, metastore) = compare("leader frozen", LeaderFailure::Frozen).await?;
    ensure!(
        metastore <= etcd,
        "writes waited {metastore:?}, with etcd {etcd:?}"
    );
    Ok(())
}
