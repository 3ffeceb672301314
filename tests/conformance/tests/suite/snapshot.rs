//! Snapshots from etcd to MetaStore and back, also with etcd's tools. The hash of the keys must not change.

mod change_archive;
mod etcdutl;
mod migrate;
mod older_versions;
mod users;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{
    IntoOp, PutExt, WatchExt, delete_range, physical_compaction, put, txn, watch,
};
use metastore_conformance::{expect, runtime, sizes, start_cluster, targets};
use metastore_harness::{
    Clients, Cluster, Engine, Exit, Process, Signal, Spec, Target, metastore_binary,
    reference_binary,
};
use metastore_proto::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest,
};
use tokio::process::Command;

/// The values that are equal for two clusters with the same data.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Content {
    revision: i64,
    hash: u32,
    compact_revision: i64,
    /// Id, granted TTL and number of keys of each lease.
    leases: Vec<(i64, i64, usize)>,
}

async fn content(cluster: &Cluster, index: usize) -> Result<Content> {
    let mut clients = cluster.clients(index).await?;
    let hash = clients.maintenance.hash_kv(HashKvRequest::default());
    let hash = hash.await?.into_inner();
    let response = clients.lease.lease_leases(LeaseLeasesRequest {}).await?;
    let mut leases = Vec::new();
    for lease in response.into_inner().leases {
        let request = LeaseTimeToLiveRequest {
            id: lease.id,
            keys: true,
        };
        let lease = clients
            .lease
            .lease_time_to_live(request)
            .await?
            .into_inner();
        leases.push((lease.id, lease.granted_ttl, lease.keys.len()));
    }
    leases.sort_unstable();
    Ok(Content {
        revision: hash.hash_revision,
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        leases,
    })
}

/// Writes keys with several versions, deletions, leases and transactions, and compacts a part of them.
async fn write_history(clients: &mut Clients, lease: i64) -> Result<()> {
    let grant = LeaseGrantRequest {
        id: lease,
        ttl: 3_000,
    };
    clients.lease.lease_grant(grant).await?;
    let mut middle_revision = 0;
    for number in 0..60 {
        let leased = put(format!("k{}", number % 23), vec![number as u8; 700])
            .with_lease(lease * (number % 2));
        clients.kv.put(leased).await?;
        let put_and_delete = txn(
            [],
            [
                put(format!("t{number}"), "a").op(),
                delete_range("k1", "k11").op(),
            ],
            [],
        );
        let response = clients.kv.txn(put_and_delete).await?.into_inner();
        if number == 30 {
            middle_revision = response.header.context("a header")?.revision;
        }
    }
    clients
        .kv
        .compact(physical_compaction(middle_revision))
        .await?;
    Ok(())
}

/// Starts an etcd with the keys of [`write_history`].
async fn etcd_with_history() -> Result<Cluster> {
    let etcd = start_cluster(&Spec::new(Target::Etcd, 1)).await?;
    write_history(&mut etcd.clients(0).await?, 77).await?;
    Ok(etcd)
}

/// Like [`etcd_with_history`], and saves a snapshot.
async fn etcd_with_snapshot() -> Result<(Cluster, PathBuf)> {
    let etcd = etcd_with_history().await?;
    let file = etcd.directory().join("one.db");
    save(&etcd, &file).await?;
    Ok((etcd, file))
}

/// Runs a binary and returns its output. Fails unless it succeeds.
pub(crate) async fn output(binary: PathBuf, arguments: &[String]) -> Result<String> {
    let mut command = Command::new(&binary);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(60), command.output()).await??;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{} {arguments:?}: {errors}",
        binary.display()
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn to_strings<const N: usize>(texts: [&str; N]) -> Vec<String> {
    texts.map(str::to_owned).to_vec()
}

/// Runs `etcdctl snapshot save`.
async fn save(cluster: &Cluster, file: &Path) -> Result<()> {
    save_as(cluster, file, &[]).await
}

/// Like [`save`], with additional flags for etcdctl.
async fn save_as(cluster: &Cluster, file: &Path, extra_flags: &[&str]) -> Result<()> {
    let url = cluster.members()[0].client_url().to_owned();
    let file = file.display().to_string();
    let mut arguments = to_strings(["--endpoints", &url, "snapshot", "save", &file]);
    arguments.extend(extra_flags.iter().map(|flag| (*flag).to_owned()));
    output(reference_binary("etcdctl")?, &arguments)
        .await
        .map(drop)
}

/// Returns the flags of a member that `restore` and `migrate` also accept.
fn identity_flags(cluster: &mut Cluster, index: usize) -> Vec<String> {
    let names = ["--name=", "--initial-", "--data-dir="];
    let flags = cluster.member(index).flags_mut().iter();
    let flags = flags.map(|flag| flag.to_string_lossy().into_owned());
    flags
        .filter(|flag| names.iter().any(|name| flag.starts_with(name)))
        .filter(|flag| !flag.starts_with("--initial-cluster-state"))
        .collect()
}

fn engine_flag(target: Target) -> Option<String> {
    match target {
        Target::Etcd => None,
        Target::MetaStore(Engine::RocksDb) => Some("--storage-engine=rocksdb".to_owned()),
        Target::MetaStore(Engine::Memory) => Some("--storage-engine=memory".to_owned()),
    }
}

/// Starts a cluster after restoring each member from `file` with the target's own tool.
async fn restored(
    target: Target,
    size: usize,
    file: &Path,
    extra_flags: &[&str],
) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&Spec::new(target, size))?;
    let binary = match target {
        Target::Etcd => reference_binary("etcdutl")?,
        Target::MetaStore(_) => metastore_binary()?,
    };
    for index in 0..size {
        let mut arguments = to_strings(["snapshot", "restore", &file.display().to_string()]);
        arguments.extend(identity_flags(&mut cluster, index));
        arguments.extend(engine_flag(target));
        arguments.extend(extra_flags.iter().map(|flag| (*flag).to_owned()));
        output(binary.clone(), &arguments).await?;
        cluster.member(index).launch()?;
    }
    for index in 0..size {
        cluster.member(index).ready().await?;
    }
    Ok(cluster)
}

#[test]
fn snapshots_preserve_data_from_etcd_to_metastore_and_back() -> Result<()> {
    runtime()?.block_on(async {
        let (etcd, etcd_snapshot) = etcd_with_snapshot().await?;
        let original = content(&etcd, 0).await?;
        for target in targets()? {
            for size in sizes()? {
                let metastore = restored(target, size, &etcd_snapshot, &[]).await?;
                for index in 0..size {
                    expect(
                        "restored",
                        content(&metastore, index).await?,
                        original.clone(),
                    )?;
                }
                write_history(&mut metastore.clients(0).await?, 78).await?;
                let extended = content(&metastore, 0).await?;
                let metastore_snapshot = metastore.directory().join("back.db");
                save(&metastore, &metastore_snapshot).await?;
                compare_output(&metastore_snapshot, &["snapshot", "status"], "json").await?;
                let restored_etcd = restored(Target::Etcd, 1, &metastore_snapshot, &[]).await?;
                expect("back in etcd", content(&restored_etcd, 0).await?, extended)?;
                // etcd continues with the data.
                write_history(&mut restored_etcd.clients(0).await?, 79).await?;
            }
        }
        Ok(())
    })
}

#[test]
fn bumped_revisions_are_the_same_as_with_etcdutl() -> Result<()> {
    runtime()?.block_on(async {
        let (_etcd, file) = etcd_with_snapshot().await?;
        let bump_flags = ["--bump-revision=1000000", "--mark-compacted"];
        let etcd_cluster = restored(Target::Etcd, 1, &file, &bump_flags).await?;
        let next_put = put("after", "it");
        etcd_cluster
            .clients(0)
            .await?
            .kv
            .put(next_put.clone())
            .await?;
        let expected = content(&etcd_cluster, 0).await?;
        for target in targets()? {
            let metastore = restored(target, 1, &file, &bump_flags).await?;
            metastore.clients(0).await?.kv.put(next_put.clone()).await?;
            expect("raised", content(&metastore, 0).await?, expected.clone())?;
            expect(
                "the past",
                watch_from_past(&metastore).await?,
                watch_from_past(&etcd_cluster).await?,
            )?;
        }
        Ok(())
    })
}

/// Returns whether a watch from a revision before the restore is cancelled, and its compact revision.
async fn watch_from_past(cluster: &Cluster) -> Result<(bool, i64)> {
    let watches = [watch("k1").with_start_revision(150)];
    let mut responses = cluster.clients(0).await?.open_watches(watches).await?;
    loop {
        let response = responses.message().await?.context("a response")?;
        if !response.created || response.canceled {
            return Ok((response.canceled, response.compact_revision));
        }
    }
}

#[test]
fn the_status_of_files_is_the_same_as_with_etcdutl() -> Result<()> {
    runtime()?.block_on(async {
        let (_etcd, file) = etcd_with_snapshot().await?;
        for format in ["simple", "fields", "json", "table"] {
            for command in [
                &["snapshot", "status"][..],
                &["hashkv"],
                &["hashkv", "--rev=100"],
            ] {
                compare_output(&file, command, format).await?;
            }
        }
        Ok(())
    })
}

/// Checks that etcdutl accepts the file and prints the same values as MetaStore.
async fn compare_output(file: &Path, command: &[&str], format: &str) -> Result<()> {
    let arguments = |file: &Path| {
        let file = file.display().to_string();
        let flags = [&*file, "-w", format, "--timeout=5s"];
        let arguments_and_flags = command.iter().copied().chain(flags);
        arguments_and_flags.map(str::to_owned).collect::<Vec<_>>()
    };
    // etcdutl writes to the file that it reads.
    let copy = file.with_extension("copy");
    std::fs::copy(file, &copy)?;
    let expected = output(reference_binary("etcdutl")?, &arguments(&copy)).await?;
    let actual = output(metastore_binary()?, &arguments(file)).await?;
    expect(&format!("{command:?} as {format}"), actual, expected)
}

#[test]
fn a_killed_restore_can_be_repeated() -> Result<()> {
    runtime()?.block_on(async {
        let (etcd, file) = etcd_with_snapshot().await?;
        let expected = content(&etcd, 0).await?;
        for target in targets()? {
            // The restore is killed at different times, from before the first file until after the last one.
            for millis in (0..100).step_by(10) {
                let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
                let log = format!("--wal-dir={}", cluster.directory().join("log").display());
                let mut arguments =
                    to_strings(["snapshot", "restore", &file.display().to_string()]);
                arguments.extend(identity_flags(&mut cluster, 0));
                arguments.extend(engine_flag(target));
                arguments.push(log.clone());
                let mut killed = Command::new(metastore_binary()?).args(&arguments).spawn()?;
                tokio::time::sleep(Duration::from_millis(millis)).await;
                killed.kill().await?;
                if !cluster.members()[0].data_dir().join("member").exists() {
                    output(metastore_binary()?, &arguments).await?;
                }
                let member = cluster.member(0);
                member.add_flag(log);
                member.start().await?;
                expect("restored", content(&cluster, 0).await?, expected.clone())?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_running_etcd_is_migrated_while_clients_write() -> Result<()> {
    runtime()?.block_on(async {
        let etcd = etcd_with_history().await?;
        for target in targets()? {
            let stop = Arc::new(AtomicBool::new(false));
            let load = tokio::spawn(write_until(etcd.clients(0).await?, stop.clone()));
            let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
            let url = etcd.members()[0].client_url();
            let mut arguments = to_strings(["migrate", "--from", url]);
            arguments.extend(identity_flags(&mut cluster, 0));
            arguments.extend(engine_flag(target));
            let mut command = std::process::Command::new(metastore_binary()?);
            command.args(&arguments);
            let log = cluster.directory().join("migrate.log");
            let mut migration = Process::spawn("migrate", &mut command, &log)?;
            let is_replicating = |line: &str| line.contains("following the source");
            migration
                .wait_for_line(is_replicating, Duration::from_secs(60))
                .await?;
            stop.store(true, Ordering::Relaxed);
            load.await??;
            migration.signal(Signal::INT)?;
            let exit = migration.wait(Duration::from_secs(60)).await?;
            ensure!(exit == Exit::Code(0), "{}", migration.tail(20));
            cluster.member(0).start().await?;
            expect(
                "taken over",
                content(&cluster, 0).await?,
                content(&etcd, 0).await?,
            )?;
        }
        Ok(())
    })
}

/// Sends puts, transactions and deletions until `stop` is set.
async fn write_until(mut clients: Clients, stop: Arc<AtomicBool>) -> Result<()> {
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        clients.kv.put(put(format!("gone{number}"), "x")).await?;
        let operations = txn(
            [],
            [
                put(format!("load{}", number % 50), vec![7; 900]).op(),
                put(format!("more{number}"), "x").op(),
                delete_range("gone", "gonf").op(),
            ],
            [],
        );
        clients.kv.txn(operations).await?;
    }
    Ok(())
}
