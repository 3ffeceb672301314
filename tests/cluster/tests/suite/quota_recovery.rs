//! A member that compacts because of its quota keeps the newest history, which other processes still need.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_harness::requests::{all, put};
use metastore_harness::{
    Clients, Cluster, Engine, Exit, Metrics, Process, Signal, Spec, Target, metastore_binary,
};

use crate::offline::{save, start_restored};

const WAIT: Duration = Duration::from_secs(60);
const QUOTA_BYTES: usize = 8 << 20;
const VALUE_BYTES: usize = 64 << 10;

/// Rewrites a few keys until their history has grown by half of the quota. Returns the revision.
async fn rewrite(clients: &mut Clients) -> Result<i64> {
    let mut revision = 0;
    for number in 0..QUOTA_BYTES / 2 / VALUE_BYTES {
        let key = format!("/registry/pods/default/{}", number % 5);
        let value = vec![revision as u8; VALUE_BYTES];
        let response = clients.kv.put(put(key, value)).await?.into_inner();
        revision = response.header.unwrap_or_default().revision;
    }
    Ok(revision)
}

async fn wait_archived(archiver: &mut Process, revision: i64) -> Result<()> {
    let is_archived = |line: &str| line.parse() == Ok(revision);
    archiver.wait_for_line(is_archived, WAIT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_archive_continues_through_the_compactions_and_can_be_restored() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1)
        .with_flags([format!("--quota-backend-bytes={QUOTA_BYTES}")]);
    let cluster = Cluster::start(&spec).await?;
    let (url, directory) = (cluster.members()[0].client_url(), cluster.directory());
    let mut clients = cluster.clients(0).await?;
    clients.kv.put(put("compact_rev_key", "0")).await?;
    let (snapshot, archive) = (directory.join("snapshot.db"), directory.join("archive"));
    save(&clients, &snapshot).await?;
    let mut command = Command::new(metastore_binary()?);
    command
        .args(["archive-changes", "--after=2", "--every=0", "--from", url])
        .arg("--into")
        .arg(&archive);
    let mut archiver = Process::spawn("archiver", &mut command, &directory.join("archiver.log"))?;
    wait_archived(&mut archiver, 2).await?;
    for round in 0..8 {
        // In every other round the archiver falls behind by all of its changes.
        if round % 2 == 1 {
            archiver.pause()?;
        }
        let revision = rewrite(&mut clients).await?;
        archiver.signal(Signal::CONT)?;
        wait_archived(&mut archiver, revision).await?;
    }
    archiver.signal(Signal::INT)?;
    let exit = archiver.wait(WAIT).await?;
    ensure!(exit == Exit::Code(0), "{}", archiver.tail(20));
    let metrics = Metrics::scrape(url).await?;
    ensure!(metrics.value("metastore_quota_compactions_total")? > 0.0);

    let changes = format!("--changes={}", archive.display());
    let restored = start_restored(&spec, &snapshot, &[&changes]).await?;
    let mut restored_clients = restored.clients(0).await?;
    let expected = clients.kv.range(all()).await?.into_inner();
    let actual = restored_clients.kv.range(all()).await?.into_inner();
    ensure!(actual.kvs == expected.kvs, "the restored data differs");
    // The archived history is four times the quota.
    let metrics = Metrics::scrape(restored.members()[0].client_url()).await?;
    let bytes = metrics.value("etcd_mvcc_db_total_size_in_bytes")?;
    ensure!(bytes < 1.5 * QUOTA_BYTES as f64, "restored {bytes} bytes");
    ensure!(metrics.value("metastore_quota_compactions_total")? == 0.0);
    rewrite(&mut restored_clients).await.map(drop)
}
