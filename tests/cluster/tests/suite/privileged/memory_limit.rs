//! A member in a container that is just large enough for its keys must survive the deletion of all of them.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::memory_limit::MemoryLimit;
use metastore_harness::requests::{RangeExt, delete_range, range};
use metastore_harness::{Clients, Cluster, connect};

use crate::memory::{Memory, fill, start_single, wait_until_stored};

const KEYS: usize = 300_000;
/// A member with [`KEYS`] keys of 200 bytes uses 206 MiB.
const MEBIBYTES: u64 = 304;
const WAIT: Duration = Duration::from_secs(60);

const FROM: &str = "/registry/";
const TO: &str = "/registry0";

/// Starts the member again, in the same group.
async fn restart(cluster: &mut Cluster, limit: &MemoryLimit) -> Result<()> {
    let member = cluster.member(0);
    member.launch()?;
    limit.add(member.process()?.id())?;
    member.ready().await.context("the member starts again")
}

async fn filled(limit: &MemoryLimit) -> Result<(Cluster, Clients)> {
    let mut cluster = start_single().await?;
    limit.add(cluster.member(0).process()?.id())?;
    let clients = Clients::new(connect(cluster.members()[0].client_url()).await?);
    fill(&clients, KEYS).await?;
    Ok((cluster, clients))
}

/// Returns the number of keys and the revision.
async fn count(cluster: &Cluster) -> Result<(i64, i64)> {
    let mut clients = Clients::new(connect(cluster.members()[0].client_url()).await?);
    let request = range(FROM, TO).with_count_only();
    let response = clients.kv.range(request).await?.into_inner();
    let revision = response.header.context("a header")?.revision;
    Ok((response.count, revision))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_survives_the_deletion_of_all_keys() -> Result<()> {
    let limit = MemoryLimit::new(MEBIBYTES)?;
    let (mut cluster, mut clients) = filled(&limit).await?;
    let memory = Memory::of(&mut cluster, 0)?;
    let filled = memory.peak()?;
    let deleted = clients.kv.delete_range(delete_range(FROM, TO)).await;
    let deleted = deleted
        .with_context(|| format!("with {filled} bytes before"))?
        .into_inner();
    ensure!(deleted.deleted == KEYS as i64, "{}", deleted.deleted);
    let revision = deleted.header.context("a header")?.revision;
    let stored = wait_until_stored(cluster.members()[0].client_url()).await;
    ensure!(
        cluster.member(0).process()?.is_running(),
        "the member was killed: the deletion took more than {MEBIBYTES} MiB"
    );
    stored?;
    eprintln!(
        "peak: {} MiB filled, {} MiB after the deletion",
        filled >> 20,
        memory.peak()? >> 20
    );
    cluster.member(0).kill()?;
    restart(&mut cluster, &limit).await?;
    ensure!(count(&cluster).await? == (0, revision));
    Ok(())
}

/// The engine has stored a part of the deletion, and the log contains all of it. The client may already have its
/// response.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_killed_during_the_deletion_of_all_keys_continues_it() -> Result<()> {
    let limit = MemoryLimit::new(MEBIBYTES)?;
    let (mut cluster, mut clients) = filled(&limit).await?;
    let (keys, revision) = count(&cluster).await?;
    ensure!(keys == KEYS as i64);
    let format = cluster.members()[0]
        .data_dir()
        .join("member/state/1/FORMAT");
    let deletion =
        tokio::spawn(async move { clients.kv.delete_range(delete_range(FROM, TO)).await });
    let deadline = Instant::now() + WAIT;
    while fs::read_to_string(&format)? != "metastore-engine rocksdb 2\n" {
        ensure!(Instant::now() < deadline, "the deletion has not begun");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.member(0).kill()?;
    // The outcome of a request to a killed member may be unknown.
    let _ = deletion.await?;
    // The first restart may have been killed during the deletion too.
    for _ in 0..2 {
        restart(&mut cluster, &limit).await?;
        ensure!(count(&cluster).await? == (0, revision + 1));
        cluster.member(0).kill()?;
    }
    restart(&mut cluster, &limit).await?;
    wait_until_stored(cluster.members()[0].client_url()).await?;
    ensure!(fs::read_to_string(&format)? == "metastore-engine rocksdb 1\n");
    Ok(())
}
