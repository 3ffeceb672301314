//! Subcommands that work on a data directory while no member runs.

mod restores;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::client::lazy_clients;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::urls;
use metastore_harness::requests::{delete_range, physical_compaction, put};
use metastore_harness::{Clients, Cluster, Engine, Exit, Process, Spec, Target, metastore_binary};
use metastore_proto::etcdserverpb::{HashKvRequest, SnapshotRequest};

const MIB: u64 = 1 << 20;
/// The page size of a snapshot file.
const PAGE_BYTES: usize = 4096;
const WAIT: Duration = Duration::from_secs(60);

pub(crate) fn run(arguments: &[&str]) -> Result<Output> {
    Ok(Command::new(metastore_binary()?).args(arguments).output()?)
}

/// Puts this number of keys with a MiB each. Returns the newest revision.
pub(crate) async fn fill(cluster: &Cluster, mebibytes: u64) -> Result<i64> {
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    let value = Bytes::from(vec![7; MIB as usize]);
    let mut revision = 0;
    for number in 0..mebibytes {
        let request = put(format!("large/{number}"), value.clone());
        let response = clients.kv.put(request).await?.into_inner();
        revision = response.header.unwrap_or_default().revision;
    }
    Ok(revision)
}

/// Returns the size of all files below a directory.
fn usage(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        bytes += if entry.file_type()?.is_dir() {
            usage(&entry.path())?
        } else {
            entry.metadata()?.len()
        };
    }
    Ok(bytes)
}

async fn hash(cluster: &Cluster) -> Result<(i64, u32, i64)> {
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    let request = clients.maintenance.hash_kv(HashKvRequest::default());
    let response = request.await?.into_inner();
    Ok((
        response.hash_revision,
        response.hash,
        response.compact_revision,
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defrag_frees_disk_space_and_keeps_the_data() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(engine), 1)).await?;
        let revision = fill(&cluster, 100).await?;
        let mut clients = lazy_clients(cluster.members()[0].client_url())?;
        let deletion = delete_range("large/", "large0");
        clients.kv.delete_range(deletion).await?;
        let compaction = physical_compaction(revision + 1);
        clients.kv.compact(compaction).await?;
        let before = hash(&cluster).await?;

        let data = cluster.members()[0].data_dir().to_owned();
        let flag = format!("--data-dir={}", data.display());
        let rejection = run(&["defrag", &flag])?;
        let message = String::from_utf8_lossy(&rejection.stderr);
        ensure!(
            rejection.status.code() == Some(1) && message.contains("in use"),
            "{message}"
        );

        cluster.member(0).stop().await?;
        let state = data.join("member/state");
        let filled = usage(&state)?;
        let output = run(&["defrag", &flag])?;
        ensure!(output.status.success(), "{output:?}");
        let remaining = usage(&state)?;
        // Only a tombstone is left; a state in memory has no disk space to free.
        let limit = match engine {
            Engine::RocksDb => 10 * MIB,
            Engine::Memory => filled,
        };
        ensure!(
            remaining <= limit,
            "{engine:?}: {remaining} bytes, {filled} before"
        );
        cluster.member(0).start().await?;
        ensure!(hash(&cluster).await? == before, "{engine:?}: other data");
    }
    Ok(())
}

/// Saves a snapshot as a file.
pub(crate) async fn save(clients: &Clients, path: &Path) -> Result<()> {
    let mut maintenance = clients.maintenance.clone();
    let pieces = maintenance.snapshot(SnapshotRequest {}).await?;
    let (mut pieces, mut file) = (pieces.into_inner(), File::create(path)?);
    while let Some(piece) = pieces.message().await? {
        file.write_all(&piece.blob)?;
    }
    Ok(())
}

/// Restores a snapshot into a new data directory. Returns the output of the binary.
fn restore(file: &Path, data: &Path, flags: &[&str]) -> Result<Output> {
    let data = format!("--data-dir={}", data.display());
    let file = file.display().to_string();
    run(&[&["snapshot", "restore", &file, &data], flags].concat())
}

/// Starts a cluster of one member from a snapshot, which is restored with `options`.
pub(crate) async fn start_restored(spec: &Spec, file: &Path, options: &[&str]) -> Result<Cluster> {
    let mut restored = Cluster::prepare(spec)?;
    let member = restored.member(0);
    let flags: Vec<String> = member
        .flags_mut()
        .iter()
        .map(|flag| flag.to_string_lossy().into())
        .collect();
    let is_identity = |flag: &&String| flag.starts_with("--name") || flag.starts_with("--initial-");
    let identity = flags.iter().filter(is_identity).map(String::as_str);
    let identity: Vec<&str> = identity.filter(|flag| !flag.contains("-state=")).collect();
    let output = restore(file, member.data_dir(), &[&identity, options].concat())?;
    ensure!(output.status.success(), "{output:?}");
    member.start().await?;
    Ok(restored)
}

/// The hash at a revision, after everything before it has been compacted.
async fn hash_at(cluster: &Cluster, revision: i64) -> Result<u32> {
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    clients.kv.compact(physical_compaction(revision)).await?;
    let request = clients.maintenance.hash_kv(HashKvRequest { revision });
    Ok(request.await?.into_inner().hash)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_during_writes_is_consistent() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1);
    let cluster = Cluster::start(&spec).await?;
    fill(&cluster, 50).await?;
    let load = Load::start("beside", &urls(&cluster), &LoadOptions::default())?;
    load.progress(100, WAIT).await?;
    let file = cluster.directory().join("beside.db");
    save(&cluster.clients(0).await?, &file).await?;
    load.progress(100, WAIT).await?;
    load.finish().await?;
    let restored = start_restored(&spec, &file, &[]).await?;
    let (revision, ..) = hash(&restored).await?;
    let (restored_hash, original_hash) = (
        hash_at(&restored, revision).await?,
        hash_at(&cluster, revision).await?,
    );
    ensure!(
        restored_hash == original_hash,
        "{restored_hash} instead of {original_hash} at revision {revision}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_restore_leaves_no_directory() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    for number in 0..400 {
        let request = put(format!("key{number}"), vec![7; 1_000]);
        clients.kv.put(request).await?;
    }
    let file = cluster.directory().join("damaged.db");
    save(&cluster.clients(0).await?, &file).await?;
    // A page of keys in the middle has no valid header.
    let mut bytes = fs::read(&file)?;
    let page = bytes.len() / PAGE_BYTES / 2 * PAGE_BYTES;
    bytes[page..page + 16].fill(0);
    fs::write(&file, bytes)?;
    let data = cluster.directory().join("new");
    let output = restore(&file, &data, &["--skip-hash-check"])?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(1) && message.contains("damaged"),
        "{message}"
    );
    ensure!(!data.exists(), "something is left");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_restore_reports_progress_and_can_be_cancelled() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), 1)).await?;
    fill(&cluster, 100).await?;
    let file = cluster.directory().join("large.db");
    save(&cluster.clients(0).await?, &file).await?;
    let file = file.display().to_string();
    for is_cancelled in [false, true] {
        let data = cluster.directory().join(format!("new-{is_cancelled}"));
        let flag = format!("--data-dir={}", data.display());
        // Progress is printed after two seconds. strace stops the restore for longer when it creates its state, and then
        // sends the signal.
        let signal = if is_cancelled { ":signal=INT" } else { "" };
        let mut command = Command::new("strace");
        command
            .args(["-D", "-f", "--output=/dev/null", "--trace=/^mkdir"])
            .arg(format!("--inject=/^mkdir:when=1:delay_exit=2100ms{signal}"))
            .arg("-P")
            .arg(data.join("restoring/member/state"))
            .arg(metastore_binary()?)
            .args(["snapshot", "restore", &file, &flag]);
        let log = cluster.directory().join("restore.log");
        let mut restore = Process::spawn("restore", &mut command, &log)?;
        let exit = restore.wait(WAIT).await?;
        let output = restore.tail(20);
        ensure!(output.contains(" of 10"), "{output}");
        ensure!(exit == Exit::Code(i32::from(is_cancelled)), "{output}");
        ensure!(data.exists() != is_cancelled, "{output}");
    }
    Ok(())
}
