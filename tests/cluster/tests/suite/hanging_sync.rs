//! A member whose sync does not return leaves the work to the others, but only if they keep up.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::transfer_leadership;
use metastore_cluster_tests::verify::{same_hashes, urls, wait_settled};
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Metrics, Spec, Target, get};
use rustix::process::{Pid, Signal, kill_process};

const WAIT: Duration = Duration::from_secs(90);
const STRACE: &str =
    "strace -D -f --output=/dev/null --trace=fdatasync --inject=fdatasync:delay_enter=600s";

/// The strace process of a member. When it is dropped, the member's syncs return.
struct Tracer(Pid);

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

/// Starts three members, of which the first leads. The syncs of those in `hanging` stop returning after some writes.
async fn start(hanging: &[usize]) -> Result<(Cluster, Vec<Tracer>)> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags([STABLE_LEADER]);
    let mut cluster = Cluster::prepare(&spec)?;
    for index in hanging {
        // strace counts the calls of each thread, and no thread has that many during the start. The leader hangs first.
        let first_call = if *index == 0 { 100 } else { 115 };
        let strace = format!("{STRACE}:when={first_call}+");
        cluster
            .member(*index)
            .set_runner(strace.split(' ').map(Into::into).collect());
    }
    cluster.start_members(0..3).await?;
    let mut tracers = Vec::new();
    for index in hanging {
        let id = cluster.member(*index).process()?.id();
        let status = fs::read_to_string(format!("/proc/{id}/status"))?;
        let tracer = status
            .lines()
            .find_map(|line| line.strip_prefix("TracerPid:"));
        let tracer = tracer.and_then(|id| Pid::from_raw(id.trim().parse().ok()?));
        tracers.push(Tracer(tracer.context("the member has no tracer")?));
    }
    transfer_leadership(&cluster, 0).await?;
    Ok((cluster, tracers))
}

/// Writes through the last member until `end` resolves.
async fn write_until(urls: &[String], end: impl Future<Output = Result<()>>) -> Result<()> {
    let mut kv = lazy_clients(&urls[2])?.kv;
    let writes = async {
        loop {
            // A write may time out.
            let _ = kv.put(put("key", "value")).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        result = end => result,
        result = writes => result,
    }
}

async fn running_sync_seconds(url: &str) -> Result<f64> {
    Metrics::scrape(url)
        .await?
        .value("metastore_wal_running_sync_seconds")
}

async fn check_ready(urls: &[String]) -> Result<()> {
    for url in urls {
        let ready = get(url, "/readyz").await?;
        ensure!(ready.status == 200, "{url}: {}", ready.body);
    }
    Ok(())
}

async fn check_stall_and_recovery(index: usize) -> Result<()> {
    let (cluster, tracers) = start(&[index]).await?;
    let urls = urls(&cluster);
    let stalled = retry(
        "the member is not ready, and does not lead",
        WAIT,
        async || {
            let ready = get(&urls[index], "/readyz").await?;
            ensure!(
                ready.status == 503 && ready.body.contains("[-]log_sync failed"),
                "{}",
                ready.body
            );
            let leader = lazy_clients(&urls[2])?.status().await?.leader;
            ensure!(![0, cluster.members()[index].id()].contains(&leader));
            Ok(())
        },
    );
    write_until(&urls, stalled).await?;
    ensure!(running_sync_seconds(&urls[index]).await? >= 10.0);
    ensure!(get(&urls[index], "/livez").await?.status == 200);
    write(&urls[2], "key", "without the member").await?;
    drop(tracers);
    retry("all members are ready", WAIT, async || {
        check_ready(&urls).await
    })
    .await?;
    wait_settled(&urls).await?;
    same_hashes(&urls).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_and_is_not_ready_until_its_sync_returns() -> Result<()> {
    check_stall_and_recovery(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_is_not_ready_until_its_sync_returns() -> Result<()> {
    check_stall_and_recovery(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "all syncs must begin to hang within 5 s of real time: make soak"]
async fn soak_timing_nothing_changes_if_all_disks_hang() -> Result<()> {
    let (cluster, _tracers) = start(&[0, 1, 2]).await?;
    let urls = urls(&cluster);
    let leader = lazy_clients(&urls[0])?;
    let before = leader.status().await?;
    let hangs = retry("a sync of the leader has hung for long", WAIT, async || {
        ensure!(running_sync_seconds(&urls[0]).await? > 13.0);
        Ok(())
    });
    write_until(&urls, hangs).await?;
    let after = leader.status().await?;
    ensure!((after.leader, after.raft_term) == (before.leader, before.raft_term));
    check_ready(&urls).await
}
