//! `metastore backup`, which keeps the backups of a cluster from another process.

mod soak;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, write};
use metastore_cluster_tests::proxy::Proxy;
use metastore_cluster_tests::verify::urls;
use metastore_harness::requests::{delete, physical_compaction};
use metastore_harness::{
    Cluster, Engine, Member, Metrics, Port, Process, Signal, Spec, TOKEN, Target, eventually,
    metastore_binary, reference_binary,
};
use metastore_proto::etcdserverpb::{HashKvRequest, SnapshotRequest};

use crate::backups::{snapshot, snapshots, wait_for_snapshot};
use crate::damage_while_running::etcdctl;
use crate::offline::run;

const WAIT: Duration = Duration::from_secs(90);
const CONTINUED: &str = "continuing a backup, because the member has its hash";
const VERIFIED: &str = "verified a backup";

fn directory(cluster: &Cluster) -> PathBuf {
    cluster.directory().join("backups")
}

/// Starts the command for all members, and waits until it has accepted them.
pub(crate) async fn start_backup(cluster: &Cluster, flags: &[String]) -> Result<Process> {
    start_backup_of(cluster, &urls(cluster).join(","), flags).await
}

async fn start_backup_of(cluster: &Cluster, endpoints: &str, flags: &[String]) -> Result<Process> {
    let mut command = Command::new(metastore_binary()?);
    command
        .args(["backup", "--from", endpoints])
        .arg("--into")
        .arg(directory(cluster))
        // The default would need a share of the test machine's disk.
        .arg("--backup-reserve-bytes=64Mi")
        .args(flags);

    let log = cluster.directory().join("backup.log");
    let mut process = Process::spawn("backup", &mut command, &log)?;
    process.wait_for_text("started the backups", WAIT).await?;
    Ok(process)
}

async fn stop_backup(backup: &mut Process) -> Result<()> {
    backup.signal(Signal::TERM)?;
    backup.wait(WAIT).await.map(drop)
}

/// Checks that the command fails at its start, with a text in its message.
fn expect_refusal(flags: &str, text: &str) -> Result<()> {
    let output = run(&Vec::from_iter(
        ["backup"].into_iter().chain(flags.split(' ')),
    ))?;
    let message = String::from_utf8(output.stderr)?;
    ensure!(
        output.status.code() == Some(1) && message.contains(text),
        "{flags}: {message}"
    );
    Ok(())
}

async fn save_snapshot(url: &str, path: &Path) -> Result<()> {
    let mut maintenance = lazy_clients(url)?.maintenance;
    let mut stream = maintenance.snapshot(SnapshotRequest {}).await?.into_inner();
    let mut file = fs::File::create(path)?;
    while let Some(response) = stream.message().await? {
        file.write_all(&response.blob)?;
    }
    Ok(())
}

/// Replaces the data of stopped members of etcd by a snapshot. They keep their ids.
fn restore_etcd(cluster: &Cluster, etcdutl: &Path, file: &Path, flags: &[&str]) -> Result<()> {
    let peer = |member: &Member| format!("{}={}", member.name(), member.peer_url());
    let peers = Vec::from_iter(cluster.members().iter().map(peer)).join(",");
    for member in cluster.members() {
        fs::remove_dir_all(member.data_dir())?;
        let output = Command::new(etcdutl)
            .args(["snapshot", "restore"])
            .arg(file)
            .arg("--data-dir")
            .arg(member.data_dir())
            .args(["--name", member.name(), "--initial-cluster", &peers])
            .args(["--initial-advertise-peer-urls", member.peer_url()])
            .args(["--initial-cluster-token", TOKEN])
            .args(flags)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    Ok(())
}

/// Returns the number of backups that are kept because the cluster has lost their changes.
fn count_kept(backups: &Path) -> Result<usize> {
    let files = fs::read_dir(backups)?.flatten().map(|entry| entry.path());
    Ok(files
        .filter(|file| file.extension() == Some("keep".as_ref()))
        .count())
}

/// Saves a state of the backups as a file, with its revision unchanged.
fn save_state(cluster: &Cluster, target: &str) -> Result<PathBuf> {
    let file = cluster.directory().join("state.db");
    let flags = format!("{} --bump-revision=0 {target}", file.display());
    snapshot(
        &directory(cluster),
        &format!("save --backup-dir DIR {flags}"),
    )?;
    Ok(file)
}

fn hash_newest_state(cluster: &Cluster, history: usize) -> Result<u32> {
    let file = save_state(cluster, &format!("--history={history}"))?;
    let output = run(&["hashkv", file.to_str().context("a path")?])?;
    let output = String::from_utf8(output.stdout)?;
    Ok(output.split(", ").next().context("a hash")?.parse()?)
}

async fn hash_member(url: &str) -> Result<u32> {
    let mut maintenance = lazy_clients(url)?.maintenance;
    let response = maintenance.hash_kv(HashKvRequest { revision: 0 }).await?;
    Ok(response.get_ref().hash)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_continued_only_by_an_etcd_that_has_its_hash() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
    let url = cluster.member(0).client_url().to_owned();
    let backups = directory(&cluster);
    let older = cluster.directory().join("older.db");
    write(&url, "deleted", "").await?;
    let mut backup = start_backup(&cluster, &[]).await?;
    wait_for_snapshot(&backups, 1).await?;
    let same_directory = format!("--from={url} --into={}", backups.display());
    expect_refusal(&same_directory, "uses the directory")?;

    let mut kv = lazy_clients(&url)?.kv;
    kv.delete_range(delete("deleted")).await?;
    write(&url, "owner", "nobody").await?;
    kv.compact(physical_compaction(3)).await?;
    save_snapshot(&url, &older).await?;
    write(&url, "owner", "first history").await?;
    stop_backup(&mut backup).await?;

    write(&url, "last", "the same in both").await?;
    let mut backup = start_backup(&cluster, &[]).await?;
    backup.wait_for_text(CONTINUED, WAIT).await?;
    let first_hash = hash_member(&url).await?;
    stop_backup(&mut backup).await?;
    ensure!(snapshots(&backups) == [1], "{}", backup.tail(20));

    // The ids, the revision and the last change are those of the first history.
    cluster.member(0).kill()?;
    restore_etcd(&cluster, &reference_binary("etcdutl")?, &older, &[])?;
    cluster.member(0).start().await?;
    write(&url, "owner", "second history").await?;
    write(&url, "last", "the same in both").await?;
    let mut backup = start_backup(&cluster, &["--verify".to_owned()]).await?;
    backup
        .wait_for_text("has another hash at revision 6", WAIT)
        .await?;
    backup.wait_for_text(VERIFIED, WAIT).await?;
    write(&url, "later", "").await?;
    stop_backup(&mut backup).await?;

    ensure!(count_kept(&backups)? == 1);
    ensure!(hash_newest_state(&cluster, 1)? == first_hash);
    ensure!(hash_newest_state(&cluster, 2)? == hash_member(&url).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enabled_authentication_causes_a_snapshot() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1).with_flags(["--bcrypt-cost=4"]);
    let mut cluster = Cluster::start(&spec).await?;
    let url = cluster.member(0).client_url().to_owned();
    let port = Port::reserve()?;
    let flags = [
        "--verify".to_owned(),
        "--user=root:secret".to_owned(),
        format!("--listen-metrics-urls={}", port.url()),
    ];
    let mut backup = start_backup(&cluster, &flags).await?;
    wait_for_snapshot(&directory(&cluster), 1).await?;

    write(&url, "key", "value").await?;
    let member = cluster.member(0);
    etcdctl(member, &["user", "add", "root:secret"])?;
    etcdctl(member, &["user", "add", "guest:secret"])?;
    etcdctl(member, &["auth", "enable"])?;
    let guest = format!("--from={url} --into=/dev/null/unused --user=guest:secret");
    expect_refusal(&guest, "the role root")?;

    let line = backup.wait_for_text(VERIFIED, WAIT).await?;
    ensure!(line.contains(r#""hash-revision":2"#), "{line}");
    let metrics = Metrics::scrape(&port.url()).await?;
    ensure!(metrics.value("metastore_backup_verified_total")? == 1.0);
    ensure!(metrics.value("metastore_backup_bytes")? > 0.0);
    ensure!(metrics.has("metastore_backup_lag_seconds"));
    stop_backup(&mut backup).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_is_lost_during_a_snapshot_is_no_failure_of_the_directory() -> Result<()>
{
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let member = &cluster.members()[0];
    for key in 0..8 {
        write(member.client_url(), &key.to_string(), &"v".repeat(1 << 20)).await?;
    }
    let (proxy, url) = Proxy::for_clients(member, Duration::from_millis(20)).await?;
    let backups = directory(&cluster);
    let mut backup = start_backup_of(&cluster, &url, &[]).await?;

    eventually("no snapshot has begun", async || {
        let is_begun = |file: fs::DirEntry| {
            let is_snapshot = file.file_name().to_string_lossy().contains(".db");
            is_snapshot && file.metadata().is_ok_and(|file| file.len() > 0)
        };
        Ok(fs::read_dir(&backups)?.flatten().any(is_begun))
    })
    .await?;
    proxy.cut();
    proxy.set_pace(Duration::ZERO);

    let line = backup.wait_for_text("save a snapshot", WAIT).await?;
    ensure!(line.contains("failed to read from the cluster"), "{line}");
    wait_for_snapshot(&backups, 1).await?;
    ensure!(!backup.tail(100).contains("failed to write"));
    stop_backup(&mut backup).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_backup_of_another_cluster_is_kept() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1);
    let (one, other) = tokio::try_join!(Cluster::start(&spec), Cluster::start(&spec))?;
    let backups = directory(&one);
    write(one.members()[0].client_url(), "owner", "one").await?;
    let mut backup = start_backup(&one, &[]).await?;
    wait_for_snapshot(&backups, 1).await?;
    stop_backup(&mut backup).await?;

    // Neither the revision nor a hash shows the difference.
    let url = other.members()[0].client_url();
    for _ in 0..4 {
        write(url, "owner", "other").await?;
    }
    lazy_clients(url)?
        .kv
        .compact(physical_compaction(5))
        .await?;
    let mut backup = start_backup_of(&one, url, &[]).await?;
    backup
        .wait_for_text("of a cluster with another id", WAIT)
        .await?;
    wait_for_snapshot(&backups, 2).await?;
    stop_backup(&mut backup).await?;

    ensure!(count_kept(&backups)? == 1);
    ensure!(hash_newest_state(&one, 2)? == hash_member(url).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_is_refused() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let port = Port::reserve()?;
    let mut command = Command::new(reference_binary("etcd")?);
    command
        .args(["grpc-proxy", "start", "--namespace=/ns/"])
        .args(["--endpoints", cluster.members()[0].client_url()])
        .arg(format!("--listen-addr=127.0.0.1:{}", port.number()))
        .current_dir(cluster.directory());
    let mut proxy = Process::spawn(
        "proxy",
        &mut command,
        &cluster.directory().join("proxy.log"),
    )?;
    proxy.wait_for_text("started gRPC proxy", WAIT).await?;

    let from = format!("--from={}", port.url());
    expect_refusal(
        &format!("{from} --into=/dev/null/unused"),
        "is a gRPC proxy",
    )?;
    let output = run(&["undelete", "unused.db", "--prefix=/", &from])?;
    ensure!(String::from_utf8(output.stderr)?.contains("is a gRPC proxy"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_is_refused_at_the_start() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1);
    let (one, other) = tokio::try_join!(Cluster::start(&spec), Cluster::start(&spec))?;
    let url = one.members()[0].client_url();
    let other_url = other.members()[0].client_url();
    let closed_port = Port::reserve()?;
    let closed = closed_port.url();

    let backups = directory(&one);
    for (flags, text) in [
        (format!("--from={url},{other_url}"), "different clusters"),
        (format!("--from={closed}"), closed.as_str()),
        (
            format!("--from={url} --into=s3://bucket"),
            "a local directory",
        ),
        (
            format!("--from={url} --into=/dev/null/a"),
            "create the directory",
        ),
        (format!("--from={url} --backup-max-bytes=20"), "add a unit"),
        (format!("--from={url} --trusted-ca-file=ca"), "an https URL"),
    ] {
        expect_refusal(&format!("--into={} {flags}", backups.display()), text)?;
    }
    ensure!(!backups.exists());
    Ok(())
}
