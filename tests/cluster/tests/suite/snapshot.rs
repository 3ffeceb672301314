//! Snapshots for members that were stopped for longer than the log is retained.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::proxy::Proxy;
use metastore_cluster_tests::verify::{finish_and_verify, urls, wait_caught_up};
use metastore_cluster_tests::{STABLE_LEADER, soak};
use metastore_harness::{Cluster, Engine, Member, Spec, Target};

const WAIT: Duration = Duration::from_secs(120);
const MIB: u64 = 1 << 20;
/// Log message of a member that has received a snapshot from another one.
pub(crate) const INSTALLED: &str = "applying snapshot";
/// Log message of a member that starts to send a snapshot.
pub(crate) const SENT: &str = "\"msg\":\"sending database snapshot\"";
/// The time for 64 KiB, so slow that the test can interrupt a transfer.
const PACE: Duration = Duration::from_millis(2);
/// Longer than the leader offers the same state to a member that it cannot reach.
const MAX_STATE_REUSE_AGE: Duration = Duration::from_secs(12);
/// The pause of writers that have filled the log, and only continue during a transfer.
pub(crate) const SLOW_WRITES: Duration = Duration::from_millis(50);

/// Three members, of which the third receives messages only through a proxy.
struct ProxiedCluster {
    cluster: Cluster,
    proxy: Proxy,
}

const THIRD: usize = 2;

impl ProxiedCluster {
    async fn start(engine: Engine, retention: u64) -> Result<Self> {
        Self::start_first(engine, retention, 3).await
    }

    /// Starts only the first `running` members.
    async fn start_first(engine: Engine, retention: u64, running: usize) -> Result<Self> {
        let flag = format!("--raft-log-retention-bytes={retention}");
        let spec = Spec::new(Target::MetaStore(engine), 3).with_flags([&flag, STABLE_LEADER]);
        let mut cluster = Cluster::prepare(&spec)?;
        let proxy = Proxy::before(cluster.member(THIRD), PACE).await?;
        cluster.start_members(0..running).await?;
        Ok(Self { cluster, proxy })
    }

    /// Starts a load, and stops the third member until the others have purged the log that it lacks. Then slows the load.
    async fn leave_behind(&mut self) -> Result<Load> {
        let load = Load::start("behind", &urls(&self.cluster)[..2], &heavy_writes())?;
        self.cluster.member(THIRD).stop().await?;
        load.progress(5_000, WAIT).await?;
        load.set_pause(SLOW_WRITES);
        wait_for_purge(&self.cluster, &[0, 1], 1).await?;
        Ok(load)
    }

    /// Launches the third member, and waits until it has received a large part of a snapshot.
    async fn begin_transfer(&mut self) -> Result<()> {
        let before = self.proxy.forwarded();
        self.cluster.member(THIRD).launch()?;
        self.wait_for_transfer(before, 20 * MIB).await
    }

    async fn wait_for_transfer(&self, from: u64, bytes: u64) -> Result<()> {
        retry("a part of the snapshot is sent", WAIT, async || {
            let sent = self.proxy.forwarded() - from;
            ensure!(sent >= bytes, "{sent} of {bytes} bytes");
            Ok(())
        })
        .await
    }

    /// Returns for each transfer to the third member how many chunks it had already.
    fn resumed_chunks(&mut self) -> Result<Vec<u64>> {
        let mut chunks = Vec::new();
        for index in 0..THIRD {
            for line in self.cluster.member(index).process()?.lines() {
                if line.contains(SENT) {
                    let skip = line.split("\"skip\":").nth(1).context("where it began")?;
                    let digits: String = skip.chars().take_while(char::is_ascii_digit).collect();
                    chunks.push(digits.parse()?);
                }
            }
        }
        Ok(chunks)
    }
}

fn log_of(member: &Member) -> PathBuf {
    member.data_dir().join("member/log")
}

/// The number of the newest segment of a member's log.
pub(crate) fn newest_segment(member: &Member) -> Result<u64> {
    let mut newest = 0;
    for entry in fs::read_dir(log_of(member))? {
        let name = entry?.file_name().into_string().unwrap_or_default();
        let number = name
            .strip_suffix(".wal")
            .map(|hex| u64::from_str_radix(hex, 16));
        newest = newest.max(number.transpose()?.unwrap_or(0));
    }
    Ok(newest)
}

/// Waits until these members have removed a segment of their logs and all earlier ones.
pub(crate) async fn wait_for_purge(
    cluster: &Cluster,
    members: &[usize],
    segment: u64,
) -> Result<()> {
    let name = format!("{segment:016x}.wal");
    retry("the log is purged", WAIT, async || {
        for index in members {
            let file = log_of(&cluster.members()[*index]).join(&name);
            ensure!(!file.exists(), "{} is there", file.display());
        }
        Ok(())
    })
    .await
}

/// Writes that soon fill a log of a few MiB.
pub(crate) fn heavy_writes() -> LoadOptions {
    LoadOptions {
        writers: 8,
        value_bytes: 10_000,
        pause: Duration::from_millis(2),
    }
}

/// Waits until a member has received another one's state.
pub(crate) async fn wait_for_snapshot(member: &mut Member) -> Result<()> {
    let process = member.process()?;
    process.wait_for_text(INSTALLED, WAIT).await?;
    Ok(())
}

/// Interrupts a transfer while the writers pause for `pause`. Returns the p99 of puts before and during the transfer.
async fn interrupt_transfer(engine: Engine, pause: Duration) -> Result<(Duration, Duration)> {
    let mut proxied = ProxiedCluster::start(engine, 4 * MIB).await?;
    let load_started = Instant::now();
    let load = proxied.leave_behind().await?;
    let loaded = Instant::now();
    // The member responds so late that the state which the leader has offered first could not be resumed.
    proxied.proxy.hold();
    proxied.cluster.member(THIRD).launch()?;
    tokio::time::sleep(MAX_STATE_REUSE_AGE).await;
    load.set_pause(pause);
    let before = proxied.proxy.forwarded();
    let released = Instant::now();
    proxied.proxy.release();
    proxied.wait_for_transfer(before, 20 * MIB).await?;
    proxied.proxy.cut();
    proxied.cluster.member(THIRD).ready().await?;
    wait_for_snapshot(proxied.cluster.member(THIRD)).await?;
    let ended = Instant::now();
    let chunks = proxied.resumed_chunks()?;
    ensure!(
        chunks.iter().any(|skip| *skip >= 10),
        "{engine:?}: no transfer went on where it was: {chunks:?}"
    );
    load.progress(100, WAIT).await?;
    let writes = finish_and_verify(load, &urls(&proxied.cluster)).await?;
    Ok((
        writes.quantile(0.99, load_started, loaded),
        writes.quantile(0.99, released, ended),
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_transfer_resumes() -> Result<()> {
    interrupt_transfer(Engine::RocksDb, SLOW_WRITES)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_an_interrupted_transfer_does_not_delay_puts() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let (before, during) = interrupt_transfer(engine, heavy_writes().pause).await?;
        ensure!(
            during < Duration::from_secs(1),
            "{engine:?}: p99 of puts {during:?} during the transfer, {before:?} before"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_connection_does_not_delay_the_next_transfer() -> Result<()> {
    let mut proxied = ProxiedCluster::start(Engine::RocksDb, 4 * MIB).await?;
    let load = proxied.leave_behind().await?;
    proxied.begin_transfer().await?;
    proxied.proxy.silence();
    proxied.cluster.member(THIRD).ready().await?;
    wait_for_snapshot(proxied.cluster.member(THIRD)).await?;
    load.progress(100, WAIT).await?;
    finish_and_verify(load, &urls(&proxied.cluster)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_receiver_gets_the_state_after_its_restart() -> Result<()> {
    let mut proxied = ProxiedCluster::start(Engine::RocksDb, 4 * MIB).await?;
    let load = proxied.leave_behind().await?;
    for _ in 0..2 {
        proxied.begin_transfer().await?;
        proxied.cluster.member(THIRD).kill()?;
    }
    proxied.cluster.member(THIRD).start().await?;
    load.progress(100, WAIT).await?;
    finish_and_verify(load, &urls(&proxied.cluster)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_initial_member_that_starts_after_a_log_purge_gets_the_state() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let mut proxied = ProxiedCluster::start_first(engine, 4 * MIB, THIRD).await?;
        let load = Load::start("late", &urls(&proxied.cluster)[..2], &heavy_writes())?;
        load.progress(2_000, WAIT).await?;
        load.set_pause(SLOW_WRITES);
        wait_for_purge(&proxied.cluster, &[0, 1], 1).await?;
        proxied.cluster.member(THIRD).start().await?;
        wait_for_snapshot(proxied.cluster.member(THIRD)).await?;
        load.progress(100, WAIT).await?;
        finish_and_verify(load, &urls(&proxied.cluster)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_sends_the_state_if_the_sender_is_killed() -> Result<()> {
    let mut proxied = ProxiedCluster::start(Engine::RocksDb, 4 * MIB).await?;
    let load = proxied.leave_behind().await?;
    proxied.begin_transfer().await?;
    let sender = leader(&proxied.cluster).await?;
    let next = 1 - sender;
    let is_sending = |line: &str| line.contains(SENT);
    let lines = proxied.cluster.member(sender).process()?.lines();
    ensure!(
        lines.iter().any(|line| is_sending(line)),
        "{sender} sent nothing"
    );
    let lines = proxied.cluster.member(THIRD).process()?.lines();
    ensure!(
        !lines.iter().any(|line| line.contains(INSTALLED)),
        "it has arrived already"
    );
    proxied.cluster.member(sender).kill()?;
    let process = proxied.cluster.member(next).process()?;
    process.wait_for_line(is_sending, WAIT).await?;
    wait_for_snapshot(proxied.cluster.member(THIRD)).await?;
    proxied.cluster.member(THIRD).ready().await?;
    // Only these two members can have acknowledged it.
    load.progress(100, WAIT).await?;
    proxied.cluster.member(sender).start().await?;
    finish_and_verify(load, &urls(&proxied.cluster)).await?;
    Ok(())
}

/// The load of openraft issue 2116: a small log, so that the state is flushed and the log purged continuously, and a
/// follower that is paused repeatedly.
async fn purges_with_a_slow_follower(is_done: impl Fn(usize) -> bool) -> Result<(usize, usize)> {
    // These writes fill the default quota in ten minutes.
    let flags = [
        format!("--raft-log-retention-bytes={}", 2 * MIB),
        format!("--quota-backend-bytes={}", 16_u64 << 30),
        STABLE_LEADER.to_owned(),
    ];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags(flags);
    let mut cluster = Cluster::start(&spec).await?;
    let endpoints = urls(&cluster);
    let options = LoadOptions {
        writers: 32,
        value_bytes: 1024,
        pause: Duration::ZERO,
    };
    let load = Load::start("purge", &endpoints, &options)?;
    let mut rounds = 0;
    loop {
        let leader_index = leader(&cluster).await?;
        let slow = (leader_index + 1) % 3;
        // If leadership has moved, this follower was the slow one before. There is no quorum without it.
        let other = wait_caught_up(&mut lazy_clients(&endpoints[(leader_index + 2) % 3])?).await;
        other.context("the follower that goes on")?;
        cluster.member(slow).pause()?;
        let newest = newest_segment(&cluster.members()[leader_index])?;
        // Much more than the log keeps; the other two are a quorum.
        load.progress(6_000, WAIT).await?;
        // Segments grow: later it would take long until one of them is full.
        if rounds == 0 {
            wait_for_purge(&cluster, &[leader_index], newest).await?;
        }
        cluster.member(slow).resume()?;
        if rounds == 0 {
            wait_for_snapshot(cluster.member(slow)).await?;
        }
        load.progress(1_000, WAIT).await?;
        for index in 0..3 {
            let process = cluster.member(index).process()?;
            ensure!(
                process.is_running(),
                "member {index} has ended:\n{}",
                process.tail(20)
            );
        }
        rounds += 1;
        if is_done(rounds) {
            break;
        }
    }
    let writes = finish_and_verify(load, &endpoints).await?;
    for index in 0..3 {
        let lines = cluster.member(index).process()?.lines();
        ensure!(
            !lines.iter().any(|line| line.contains("panicked")),
            "member {index} panicked"
        );
    }
    Ok((rounds, writes.acknowledged.len()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_purges_with_a_slow_follower_stop_no_member() -> Result<()> {
    purges_with_a_slow_follower(|rounds| rounds == 1).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_purges_with_a_slow_follower() -> Result<()> {
    let end = Instant::now() + soak::duration();
    let (rounds, writes) = purges_with_a_slow_follower(|_| Instant::now() > end).await?;
    soak::report(&format!(
        "{rounds} pauses of a follower, {writes} writes acknowledged"
    ));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_sends_a_state_of_a_gibibyte() -> Result<()> {
    let mut proxied = ProxiedCluster::start(Engine::RocksDb, 64 * MIB).await?;
    let options = LoadOptions {
        writers: 16,
        value_bytes: 100_000,
        pause: Duration::from_millis(5),
    };
    let load = Load::start("large", &urls(&proxied.cluster)[..2], &options)?;
    proxied.cluster.member(THIRD).stop().await?;
    let load_started = Instant::now();
    load.progress(10_700, Duration::from_secs(1_200)).await?;
    let before = proxied.proxy.forwarded();
    let restarted = Instant::now();
    proxied.cluster.member(THIRD).launch()?;
    for part in 1..4 {
        proxied.wait_for_transfer(before, part * 256 * MIB).await?;
        proxied.proxy.cut();
    }
    wait_for_snapshot(proxied.cluster.member(THIRD)).await?;
    // The member then applies the log since the snapshot, while the load continues.
    wait_caught_up(&mut lazy_clients(&urls(&proxied.cluster)[THIRD])?).await?;
    let ended = Instant::now();
    let chunks = proxied.resumed_chunks()?;
    let writes = finish_and_verify(load, &urls(&proxied.cluster)).await?;
    soak::report(&format!(
        "1 GiB to a follower in {:?}, cut three times, gone on at chunks {chunks:?}; p99 of puts {:?}, before {:?}",
        ended - restarted,
        writes.quantile(0.99, restarted, ended),
        writes.quantile(0.99, load_started, restarted)
    ));
    Ok(())
}
