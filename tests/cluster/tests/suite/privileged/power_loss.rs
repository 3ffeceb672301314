//! Power cuts: the data directory of a member is on a disk that loses data that was not synced.
//!
//! A run is recorded once. Then the test creates the disk as it was after each number of changes, simulates a power
//! failure and starts a member on it. All writes that were acknowledged by then must exist, and the hash of all data
//! must be one that the original run had.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::power::{Disk, Loss, Recorder, Recording};
use metastore_cluster_tests::verify::{verify_writes, wait_caught_up};
use metastore_cluster_tests::{seeded_random, soak};
use metastore_harness::requests::{IntoOp, delete, get, put, txn};
use metastore_harness::{Clients, Cluster, Engine, Exit, Spec, Target, seed};
use metastore_proto::etcdserverpb::{CompactionRequest, DefragmentRequest, HashKvRequest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

const WAIT: Duration = Duration::from_secs(60);
/// Restarts are quick, because there are no other members to wait for.
const FLAGS: [&str; 3] = [
    "--heartbeat-interval=20",
    "--election-timeout=200",
    // So small that the state is flushed and the log purged continuously.
    "--raft-log-retention-bytes=300000",
];

fn member_on(directory: &Path, engine: Engine) -> Result<Cluster> {
    let spec = Spec::new(Target::MetaStore(engine), 1).with_flags(FLAGS);
    let mut cluster = Cluster::prepare(&spec)?;
    let data = format!("--data-dir={}", directory.join("data").display());
    cluster.member(0).add_flag(data);
    Ok(cluster)
}

/// The results of the run without power cuts.
struct Run {
    recording: Recording,
    /// The acknowledged revisions, and when each response was received.
    acknowledged: Vec<(Instant, i64)>,
    /// The hash of all data at a revision and a compaction.
    hashes: HashMap<(i64, i64), u32>,
}

impl Run {
    /// Returns the highest revision that was acknowledged within this number of changes.
    fn acknowledged_at(&self, count: usize) -> i64 {
        let acknowledged = self
            .acknowledged
            .iter()
            .filter(|(time, _)| self.recording.count_at(*time) <= count);
        acknowledged
            .map(|(_, revision)| *revision)
            .max()
            .unwrap_or(1)
    }
}

/// Writes to one member: first sequentially, with compactions and flushes, and then concurrently.
async fn record(recorder: &Recorder, engine: Engine, rounds: usize) -> Result<Run> {
    let mut cluster = member_on(recorder.path(), engine)?;
    cluster.member(0).start().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let mut driver = Driver {
        clients: lazy_clients(&url)?,
        acknowledged: Vec::new(),
        hashes: HashMap::new(),
    };
    driver.note_hash(0).await?;
    for round in 0..rounds {
        driver.round(round).await?;
    }
    let first = wait_caught_up(&mut driver.clients).await?;
    let options = LoadOptions {
        value_bytes: 3_000,
        ..LoadOptions::default()
    };
    let name = format!("power{first}");
    let load = Load::start(&name, &[url], &options)?;
    load.progress(20 * rounds as u64, WAIT).await?;
    let writes = load.finish().await?;
    ensure!(writes.unknown.is_empty(), "{:?}", writes.errors);
    let responses = writes.acknowledged.values();
    driver
        .acknowledged
        .extend(responses.map(|write| (write.sent_at + write.response_time, write.revision)));
    let last = wait_caught_up(&mut driver.clients).await?;
    for revision in first..=last {
        driver.note_hash(revision).await?;
    }
    cluster.member(0).kill()?;
    Ok(Run {
        recording: recorder.recording(),
        acknowledged: driver.acknowledged,
        hashes: driver.hashes,
    })
}

struct Driver {
    clients: Clients,
    acknowledged: Vec<(Instant, i64)>,
    hashes: HashMap<(i64, i64), u32>,
}

impl Driver {
    async fn round(&mut self, round: usize) -> Result<()> {
        for number in 0..5 {
            let request = put(
                format!("key{}", (round + number) % 7),
                vec![round as u8; 9_000],
            );
            let response = self.clients.kv.put(request).await?.into_inner();
            self.record_response(response.header.unwrap_or_default().revision)
                .await?;
        }
        let request = delete(format!("key{}", round % 7));
        let response = self.clients.kv.delete_range(request).await?.into_inner();
        self.record_response(response.header.unwrap_or_default().revision)
            .await?;
        let puts = ["a", "b"].map(|key| put(key, round.to_string()).op());
        let request = txn([], puts, []);
        let response = self.clients.kv.txn(request).await?.into_inner();
        let revision = response.header.unwrap_or_default().revision;
        self.record_response(revision).await?;
        if round % 3 == 1 {
            let request = CompactionRequest {
                revision: revision - 4,
                physical: round.is_multiple_of(2),
            };
            self.clients.kv.compact(request).await?;
            self.note_hash(0).await?;
        }
        if round % 4 == 2 {
            // Makes the engine flush all data.
            self.clients
                .maintenance
                .defragment(DefragmentRequest {})
                .await?;
        }
        Ok(())
    }

    async fn record_response(&mut self, revision: i64) -> Result<()> {
        self.acknowledged.push((Instant::now(), revision));
        self.note_hash(0).await
    }

    async fn note_hash(&mut self, revision: i64) -> Result<()> {
        let response = hash(&mut self.clients, revision).await?;
        self.hashes.insert(response.0, response.1);
        Ok(())
    }
}

/// Returns the hash at a revision (0: the newest), with this revision and the compacted one.
async fn hash(clients: &mut Clients, revision: i64) -> Result<((i64, i64), u32)> {
    let response = clients
        .maintenance
        .hash_kv(HashKvRequest { revision })
        .await?;
    let response = response.into_inner();
    Ok((
        (response.hash_revision, response.compact_revision),
        response.hash,
    ))
}

/// Starts a member on a disk and verifies its data.
async fn verify_restart(disk: &Disk, engine: Engine, acknowledged: i64, run: &Run) -> Result<()> {
    let directory = TempDir::with_prefix("metastore-power-")?;
    disk.lay_out(directory.path())?;
    let mut cluster = member_on(directory.path(), engine)?;
    cluster.member(0).start().await?;
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    let revision = wait_caught_up(&mut clients).await?;
    ensure!(
        revision >= acknowledged,
        "revision {acknowledged} was acknowledged, {revision} is there"
    );
    let (revisions, actual) = hash(&mut clients, 0).await?;
    let expected = run.hashes.get(&revisions);
    ensure!(
        expected == Some(&actual),
        "hash {actual} at (revision, compaction) {revisions:?}; the uncut run had {expected:?}"
    );
    // The member continues to accept writes.
    clients.kv.put(put("after", "the cut")).await?;
    Ok(())
}

/// Cuts the power after each number of changes in `cuts`.
async fn cut(run: &Arc<Run>, engine: Engine, cuts: &[(usize, Loss)], seed: u64) -> Result<()> {
    let permits = Arc::new(tokio::sync::Semaphore::new(2));
    let mut restarts = tokio::task::JoinSet::new();
    let disks = run.recording.disks(cuts.iter().map(|(count, _)| *count));
    for ((count, disk), (_, loss)) in disks.zip(cuts) {
        let permit = permits.clone().acquire_owned().await?;
        let (run, loss) = (run.clone(), *loss);
        restarts.spawn(async move {
            let _permit = permit;
            let mut random = StdRng::seed_from_u64(seed ^ count as u64);
            let acknowledged = run.acknowledged_at(count);
            let remaining = disk.cut(loss, &mut random);
            verify_restart(&remaining, engine, acknowledged, &run).await.with_context(|| {
                let changes = run.recording.describe(count.saturating_sub(12), count);
                format!("{engine:?}, seed {seed}: {loss:?} lost after change {count}; the last:\n{changes}")
            })
        });
        while let Some(result) = restarts.try_join_next() {
            result??;
        }
    }
    while let Some(result) = restarts.join_next().await {
        result??;
    }
    Ok(())
}

/// Chooses positions in a run, in order.
fn some_cuts(run: &Run, cuts: usize, random: &mut StdRng) -> Vec<(usize, Loss)> {
    let length = run.recording.len();
    let mut chosen: Vec<_> = (0..cuts)
        .map(|_| {
            let loss = Loss::ALL[random.random_range(0..Loss::ALL.len())];
            (random.random_range(0..=length), loss)
        })
        .collect();
    chosen.sort_by_key(|(count, _)| *count);
    chosen
}

async fn record_run(engine: Engine, disk: Disk, rounds: usize) -> Result<Arc<Run>> {
    let directory = TempDir::with_prefix("metastore-power-")?;
    let recorder = Recorder::mount(&directory.path().join("mounted"), disk)?;
    Ok(Arc::new(record(&recorder, engine, rounds).await?))
}

async fn some_power_cuts(engine: Engine) -> Result<()> {
    let run = record_run(engine, Disk::default(), 10).await?;
    cut(
        &run,
        engine,
        &some_cuts(&run, 60, &mut seeded_random()),
        seed(),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_loses_nothing_on_rocksdb() -> Result<()> {
    some_power_cuts(Engine::RocksDb).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_loses_nothing_in_memory() -> Result<()> {
    some_power_cuts(Engine::Memory).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_cuts_the_power_at_every_change() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let first = record_run(engine, Disk::default(), 10).await?;
        let mut restarts = 0;
        for loss in Loss::ALL {
            let all: Vec<_> = (0..=first.recording.len())
                .map(|count| (count, loss))
                .collect();
            cut(&first, engine, &all, seed()).await?;
            restarts += all.len();
        }
        soak::report(&format!(
            "{engine:?}: {restarts} power cuts, four at each of {} changes",
            first.recording.len()
        ));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_cuts_the_power_again_and_again() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let end = Instant::now() + soak::duration() / 2;
        let (mut disk, mut generations, mut restarts) = (Disk::default(), 0, 0);
        let mut random = seeded_random();
        while Instant::now() < end {
            // Each run starts on the disk that the previous cut has left.
            let run = record_run(engine, disk, 4).await?;
            let cuts = some_cuts(&run, 20, &mut random);
            cut(&run, engine, &cuts, random.random()).await?;
            generations += 1;
            restarts += cuts.len();
            let (count, loss) = cuts[random.random_range(0..cuts.len())];
            let (_, previous) = run.recording.disks([count]).next().context("a disk")?;
            disk = previous.cut(loss, &mut random);
        }
        soak::report(&format!(
            "{engine:?}: {restarts} power cuts in {generations} generations"
        ));
    }
    Ok(())
}

/// After a failed sync, the member must not continue as if the data were on the disk.
async fn stops_after_disk_failure(engine: Engine, fail: impl Fn(&Recorder, bool)) -> Result<()> {
    let directory = TempDir::with_prefix("metastore-power-")?;
    let recorder = Recorder::mount(&directory.path().join("mounted"), Disk::default())?;
    let mut cluster = member_on(recorder.path(), engine)?;
    cluster.member(0).start().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let options = LoadOptions::default();
    let load = Load::start("failing", std::slice::from_ref(&url), &options)?;
    load.progress(100, WAIT).await?;
    fail(&recorder, true);
    let exit = cluster.member(0).process()?.wait(WAIT).await?;
    ensure!(exit == Exit::Code(1), "it ended with {exit:?}");
    ensure!(recorder.faults().failed() > 0, "nothing has failed");
    let acknowledged = load.acknowledgements().revision();
    fail(&recorder, false);
    let writes = load.finish().await?;
    ensure!(
        acknowledged
            == writes
                .acknowledged
                .values()
                .map(|write| write.revision)
                .max()
                .unwrap_or(0)
    );
    let keys = writes.acknowledged.len();
    // The member restarts with the system's cached writes, and after a power cut without them.
    let (_, disk) = recorder
        .recording()
        .disks([recorder.count()])
        .next()
        .context("a disk")?;
    drop((cluster, recorder));
    for loss in Loss::ALL {
        let restored = TempDir::with_prefix("metastore-power-")?;
        disk.cut(loss, &mut seeded_random())
            .lay_out(restored.path())?;
        let mut cluster = member_on(restored.path(), engine)?;
        cluster.member(0).start().await?;
        let url = cluster.members()[0].client_url().to_owned();
        let verified = verify_writes(&[url], &writes).await;
        ensure!(verified? >= keys, "{loss:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_sync_stops_the_member_and_loses_nothing() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        stops_after_disk_failure(engine, |disk, fail| disk.faults().fail_syncs(fail)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_log_write_stops_the_member_and_loses_nothing() -> Result<()> {
    stops_after_disk_failure(Engine::RocksDb, |disk, fail| {
        disk.faults().fail_writes(fail)
    })
    .await
}

/// This disk reports free space, and has none even for bytes that are overwritten.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_write_without_disk_space_waits_and_loses_nothing() -> Result<()> {
    let directory = TempDir::with_prefix("metastore-power-")?;
    let recorder = Recorder::mount(&directory.path().join("mounted"), Disk::default())?;
    let mut cluster = member_on(recorder.path(), Engine::Memory)?;
    cluster.member(0).start().await?;
    let urls = [cluster.members()[0].client_url().to_owned()];
    let load = Load::start("full", &urls, &LoadOptions::default())?;
    load.progress(20, WAIT).await?;
    recorder.faults().set_full(true);
    // A deletion reaches the log of a full disk, unless it shares its entry with a put.
    let mut clients = cluster.clients(0).await?;
    let mut kv = clients.kv.clone();
    tokio::spawn(async move { while kv.delete_range(delete("a")).await.is_err() {} });
    let process = cluster.member(0).process()?;
    retry("the log waits", WAIT, async || {
        ensure!(process.tail(1000).contains("waiting for disk space"));
        Ok(())
    })
    .await?;
    super::disk::wait_for_rejection(&urls[0]).await?;
    clients.kv.range(get("a")).await?;
    recorder.faults().set_full(false);
    load.progress(100, WAIT).await?;
    let writes = load.finish().await?;
    cluster.member(0).kill()?;
    cluster.member(0).start().await?;
    verify_writes(&urls, &writes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_sync_of_the_engine_stops_the_member_and_loses_nothing() -> Result<()> {
    let directory = TempDir::with_prefix("metastore-power-")?;
    let recorder = Recorder::mount(&directory.path().join("mounted"), Disk::default())?;
    let mut cluster = member_on(recorder.path(), Engine::RocksDb)?;
    // The log is on another disk, which does not fail.
    let log = format!("--wal-dir={}", directory.path().join("log").display());
    cluster.member(0).add_flag(log);
    cluster.member(0).start().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let options = LoadOptions {
        value_bytes: 2_000,
        ..LoadOptions::default()
    };
    let load = Load::start("failing", std::slice::from_ref(&url), &options)?;
    load.progress(200, WAIT).await?;
    recorder.faults().fail_syncs(true);
    let exit = cluster.member(0).process()?.wait(WAIT).await?;
    ensure!(exit == Exit::Code(1), "it ended with {exit:?}");
    recorder.faults().fail_syncs(false);
    let writes = load.finish().await?;
    cluster.member(0).start().await?;
    let verified = verify_writes(&[url], &writes).await?;
    ensure!(verified >= writes.acknowledged.len());
    cluster.member(0).kill()?;
    Ok(())
}
