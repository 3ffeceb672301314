//! A full disk: writes are rejected and reads continue. When disk space is available again, the members accept writes
//! automatically.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::disk::SmallDisk;
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::revision_watcher::RevisionWatchers;
use metastore_cluster_tests::verify::{finish_and_verify, urls, verify_writes};
use metastore_harness::requests::{compaction, put};
use metastore_harness::{Cluster, Engine, Exit, Metrics, Spec, Target, eventually};
use tonic::Code;

use crate::offline::{fill, run, save};
use crate::snapshot::{self, SENT, newest_segment, wait_for_purge};

const REFUSAL: &str = "etcdserver: no space left on device";
const WAIT: Duration = Duration::from_secs(90);
const MEBIBYTES: u64 = 700;

/// The data on the small disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SmallDiskContent {
    All,
    Log,
    Engine,
}

fn place_on_disk(cluster: &mut Cluster, member: usize, content: SmallDiskContent, disk: &Path) {
    let name = cluster.members()[member].name().to_owned();
    let data_dir = disk.join(&name);
    let flags = cluster.member(member);
    let wal_dir = flags.data_dir().with_extension("wal-dir");
    let flags = flags.flags_mut();
    if content != SmallDiskContent::Log {
        flags.push(format!("--data-dir={}", data_dir.display()).into());
    }
    match content {
        SmallDiskContent::All => {}
        SmallDiskContent::Log => flags.push(format!("--wal-dir={}", data_dir.display()).into()),
        SmallDiskContent::Engine => flags.push(format!("--wal-dir={}", wal_dir.display()).into()),
    }
}

fn large_writes() -> LoadOptions {
    LoadOptions {
        writers: 8,
        value_bytes: 30_000,
        pause: Duration::ZERO,
    }
}

/// Waits until a put is rejected because the disk is full.
pub(super) async fn wait_for_rejection(url: &str) -> Result<()> {
    retry("a put is refused", WAIT, async || {
        let mut clients = lazy_clients(url)?;
        let response = clients.kv.put(put("probe", vec![1; 1000])).await;
        let status = response.err();
        ensure!(
            status.as_ref().is_some_and(|status| {
                status.code() == Code::ResourceExhausted && status.message() == REFUSAL
            }),
            "{status:?}"
        );
        Ok(())
    })
    .await
}

/// Fills a member's disk under load, frees disk space, and verifies all writes.
async fn writes_survive_a_full_disk(
    engine: Engine,
    content: SmallDiskContent,
    free_mebibytes: u64,
) -> Result<()> {
    let disk = SmallDisk::new(MEBIBYTES)?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 1))?;
    place_on_disk(&mut cluster, 0, content, &disk.path());
    cluster.member(0).start().await?;
    let urls = urls(&cluster);
    let load = Load::start("disk", &urls, &large_writes())?;
    let watchers = RevisionWatchers::start(&urls, &load.acknowledgements())?;
    load.progress(500, WAIT).await?;
    disk.fill(free_mebibytes)?;
    wait_for_rejection(&urls[0]).await?;
    // Requests that free space are accepted.
    let request = compaction(load.acknowledgements().revision() - 10);
    retry("a compaction", WAIT, async || {
        lazy_clients(&urls[0])?.kv.compact(request).await?;
        Ok(())
    })
    .await?;
    disk.free_space()?;
    // The member continues without a restart.
    load.progress(100, WAIT).await?;
    ensure!(cluster.member(0).process()?.is_running());
    let writes = load.finish().await?;
    ensure!(
        writes.errors.keys().any(|error| error.contains(REFUSAL)),
        "{:?}",
        writes.errors
    );
    ensure!(watchers.finish().await? > 0);
    verify_writes(&urls, &writes).await?;
    cluster.member(0).kill()?;
    cluster.member(0).start().await?;
    verify_writes(&urls, &writes).await?;
    cluster.member(0).kill()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_log_and_engine_loses_nothing() -> Result<()> {
    writes_survive_a_full_disk(Engine::RocksDb, SmallDiskContent::All, 300).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_without_free_space_loses_nothing() -> Result<()> {
    writes_survive_a_full_disk(Engine::RocksDb, SmallDiskContent::All, 0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_the_log_loses_nothing() -> Result<()> {
    writes_survive_a_full_disk(Engine::RocksDb, SmallDiskContent::Log, 100).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_rocksdb_loses_nothing() -> Result<()> {
    writes_survive_a_full_disk(Engine::RocksDb, SmallDiskContent::Engine, 0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_the_memory_engine_loses_nothing() -> Result<()> {
    writes_survive_a_full_disk(Engine::Memory, SmallDiskContent::All, 300).await
}

/// Rewrites a few keys until the log has had more bytes than the disk. No put may fail.
async fn write_more_than_the_disk_holds(url: &str) -> Result<()> {
    let mut kv = lazy_clients(url)?.kv;
    for number in 0..MEBIBYTES + 100 {
        let request = put(format!("k{}", number % 4), vec![b'x'; 1 << 20]);
        let response = kv.put(request).await;
        let response = response.with_context(|| format!("after {number} MiB"))?;
        if number % 16 == 0 {
            let header = response.into_inner().header.context("a header")?;
            kv.compact(compaction(header.revision)).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes several GB; make soak runs it"]
async fn soak_the_log_for_a_stopped_member_costs_no_write() -> Result<()> {
    let disks = [SmallDisk::new(MEBIBYTES)?, SmallDisk::new(MEBIBYTES)?];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags([STABLE_LEADER]);
    let mut cluster = Cluster::prepare(&spec)?;
    for (index, disk) in disks.iter().enumerate() {
        place_on_disk(&mut cluster, index, SmallDiskContent::All, &disk.path());
    }
    cluster.start_members(0..3).await?;
    cluster.member(2).stop().await?;
    let endpoints = urls(&cluster);
    write(&endpoints[0], "first", "value").await?;

    write_more_than_the_disk_holds(&endpoints[0]).await?;
    for member in 0..2 {
        let lines = cluster.member(member).process()?.lines();
        let is_full = |line: &&String| line.contains("disk space") || line.contains("almost full");
        let line = lines.iter().find(is_full);
        ensure!(line.is_none(), "{line:?}");
    }

    cluster.member(2).start().await?;
    snapshot::wait_for_snapshot(cluster.member(2)).await?;
    for member in 0..2 {
        cluster.member(member).kill()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_starts_on_a_full_disk_or_reports_the_reason() -> Result<()> {
    let disk = SmallDisk::new(MEBIBYTES)?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 1))?;
    place_on_disk(&mut cluster, 0, SmallDiskContent::All, &disk.path());
    cluster.member(0).start().await?;
    let urls = urls(&cluster);
    let load = Load::start("restart", &urls, &large_writes())?;
    load.progress(300, WAIT).await?;
    disk.fill(0)?;
    wait_for_rejection(&urls[0]).await?;
    cluster.member(0).kill()?;
    let writes = load.finish().await?;
    cluster.member(0).launch()?;
    // Both outcomes are valid, but a failed start needs a reason in the log, and no write may be lost.
    if cluster.member(0).ready().await.is_ok() {
        wait_for_rejection(&urls[0]).await?;
        cluster.member(0).kill()?;
    } else {
        let process = cluster.member(0).process()?;
        ensure!(process.wait(WAIT).await? == Exit::Code(1));
        let log = process.tail(5);
        ensure!(log.contains("No space left on device"), "{log}");
    }
    disk.free_space()?;
    cluster.member(0).start().await?;
    verify_writes(&urls, &writes).await?;
    cluster.member(0).kill()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_full_disk_of_three_blocks_only_its_member() -> Result<()> {
    let disk = SmallDisk::new(MEBIBYTES)?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 3))?;
    place_on_disk(&mut cluster, 2, SmallDiskContent::All, &disk.path());
    cluster.start_members(0..3).await?;
    let endpoints = urls(&cluster);
    if leader(&cluster).await? == 2 {
        // Another member leads when this one has restarted.
        cluster.member(2).stop().await?;
        cluster.member(2).start().await?;
    }
    let load = Load::start("three", &endpoints[..2], &large_writes())?;
    let watchers = RevisionWatchers::start(&endpoints[..2], &load.acknowledgements())?;
    load.progress(300, WAIT).await?;
    disk.fill(0)?;
    wait_for_rejection(&endpoints[2]).await?;
    load.progress(2_000, WAIT).await?;
    // A longer load would fill the small disk with the log.
    let writes = load.finish().await?;
    ensure!(watchers.finish().await? > 0);
    // The member is behind, so the clients that require a leader must leave it.
    let wait_for_metrics = async |expected: [f64; 2]| {
        eventually(&format!("the metrics are not {expected:?}"), async || {
            let metrics = Metrics::scrape(&endpoints[2]).await?;
            let is_full = metrics.value("metastore_storage_full")?;
            Ok([is_full, metrics.value("etcd_server_has_leader")?] == expected)
        })
        .await
    };
    wait_for_metrics([1.0, 0.0]).await?;
    ensure!(lazy_clients(&endpoints[2])?.status().await?.is_disk_full);
    wait_for_rejection(&endpoints[2]).await?;
    disk.free_space()?;
    wait_for_metrics([0.0, 1.0]).await?;
    let mut third = lazy_clients(&endpoints[2])?.kv;
    retry("the third member accepts writes again", WAIT, async || {
        Ok(third.clone().put(put("probe", "v")).await?)
    })
    .await?;
    third.put(put("probe", "w")).await?;
    verify_writes(&endpoints, &writes).await?;
    cluster.member(2).kill()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_space_for_a_snapshot_prevents_no_purge() -> Result<()> {
    let disk = SmallDisk::new(MEBIBYTES)?;
    let flags = ["--raft-log-retention-bytes=4194304", STABLE_LEADER];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags(flags);
    let mut cluster = Cluster::prepare(&spec)?;
    place_on_disk(&mut cluster, 2, SmallDiskContent::All, &disk.path());
    cluster.start_members(0..2).await?;
    let leader = leader(&cluster).await?;
    cluster.member(2).start().await?;
    let endpoints = urls(&cluster);
    disk.fill(0)?;
    wait_for_rejection(&endpoints[2]).await?;
    let load = Load::start("behind", &endpoints[..2], &large_writes())?;
    // After the first purge, the follower needs a snapshot.
    for _ in 0..2 {
        let segment = newest_segment(cluster.member(leader))?;
        wait_for_purge(&cluster, &[leader], segment).await?;
    }
    load.set_pause(snapshot::SLOW_WRITES);
    let lines = cluster.member(leader).process()?.lines();
    ensure!(!lines.iter().any(|line| line.contains(SENT)));
    let is_rejection = |line: &&String| line.contains("failed to send database snapshot");
    let rejections: Vec<_> = lines.iter().filter(is_rejection).collect();
    ensure!(
        matches!(rejections[..], [line] if line.contains("no space left")),
        "{rejections:?}"
    );
    disk.free_space()?;
    snapshot::wait_for_snapshot(cluster.member(2)).await?;
    finish_and_verify(load, &endpoints).await?;
    cluster.member(2).kill()?;
    Ok(())
}

/// The member does not restart, and no acknowledged write is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_disk_transfers_leadership() -> Result<()> {
    let disks: Vec<SmallDisk> = (0..3)
        .map(|_| SmallDisk::new(MEBIBYTES))
        .collect::<Result<_>>()?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 3))?;
    for (index, disk) in disks.iter().enumerate() {
        place_on_disk(&mut cluster, index, SmallDiskContent::All, &disk.path());
    }
    cluster.start_members(0..3).await?;
    let endpoints = urls(&cluster);
    let old_leader = leader(&cluster).await?;
    let other_urls = [
        &endpoints[(old_leader + 1) % 3],
        &endpoints[(old_leader + 2) % 3],
    ]
    .map(Clone::clone);
    let options = LoadOptions {
        value_bytes: 1_000,
        ..large_writes()
    };
    let load = Load::start("full disk", &other_urls, &options)?;
    let watchers = RevisionWatchers::start(&other_urls, &load.acknowledgements())?;
    load.progress(300, WAIT).await?;
    disks[old_leader].fill(0)?;
    retry("another member leads", WAIT, async || {
        let current = leader(&cluster).await?;
        ensure!(current != old_leader, "member {current} leads");
        Ok(())
    })
    .await?;
    load.progress(2_000, WAIT).await?;
    let writes = load.finish().await?;
    ensure!(watchers.finish().await? > 0);
    disks[old_leader].free_space()?;
    verify_writes(&endpoints, &writes).await?;
    for index in 0..3 {
        ensure!(cluster.member(index).process()?.is_running());
        cluster.member(index).kill()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_does_not_start_without_enough_disk_space() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), 1)).await?;
    fill(&cluster, 70).await?;
    let file = cluster.directory().join("large.db");
    save(&cluster.clients(0).await?, &file).await?;
    let disk = SmallDisk::new(100)?;
    let data = format!("--data-dir={}", disk.path().join("new").display());
    let file = file.display().to_string();
    let source = format!("--from={}", cluster.members()[0].client_url());
    // An existing file needs disk space for its keys, and a downloaded one also for itself.
    for (arguments, free_mebibytes) in [
        (&["snapshot", "restore", &file, &data][..], 60),
        (&["migrate", "--once", &source, &data], 90),
    ] {
        disk.fill(free_mebibytes)?;
        let rejection = run(arguments)?;
        let message = String::from_utf8_lossy(&rejection.stderr);
        ensure!(
            rejection.status.code() == Some(1),
            "{arguments:?}: {message}"
        );
        ensure!(message.contains("bytes free"), "{arguments:?}: {message}");
        ensure!(!disk.path().join("new").exists(), "{arguments:?}");
        disk.free_space()?;
    }
    Ok(())
}
