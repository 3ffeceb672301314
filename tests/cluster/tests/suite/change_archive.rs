//! `archive-changes` beside a member that dies, with a clock that steps, and together with the
//! previous release.

mod member;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_cluster_tests::clock::SteppedClock;
use metastore_harness::requests::put;
use metastore_harness::{
    Cluster, Engine, Exit, Metrics, Process, Signal, Spec, Target, metastore_binary,
    released_binary,
};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::offline::save;

const WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn now() -> Result<String> {
    Ok(OffsetDateTime::now_utc().format(&Rfc3339)?)
}

/// Starts a member, and saves its revision 2.
async fn start_saved() -> Result<Cluster> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let mut clients = cluster.clients(0).await?;
    clients.kv.put(put("key", "saved")).await?;
    save(&clients, &cluster.directory().join("snapshot.db")).await?;
    Ok(cluster)
}

/// Starts an archiver, and waits for its first file.
async fn start_archiver(mut command: Command, cluster: &Cluster, every: &str) -> Result<Process> {
    command
        .args([
            "archive-changes",
            "--after=2",
            "--into=archive",
            "--every",
            every,
        ])
        .args(["--from", cluster.members()[0].client_url()])
        .current_dir(cluster.directory());
    let log = cluster.directory().join("archiver.log");
    let mut archiver = Process::spawn("archiver", &mut command, &log)?;
    archiver
        .wait_for_line(|line| line.parse::<i64>().is_ok(), WAIT)
        .await?;
    Ok(archiver)
}

/// Restores the snapshot with changes, which further flags may follow. Returns the messages.
fn restore(binary: &Path, cluster: &Cluster, changes: &[&str]) -> Result<String> {
    let data = tempfile::tempdir()?;
    let output = Command::new(binary)
        .args(["snapshot", "restore", "snapshot.db", "--changes"])
        .args(changes)
        .arg("--data-dir")
        .arg(data.path())
        .current_dir(cluster.directory())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

/// Waits until a counter of the member has grown by this much.
async fn wait_for_growth(cluster: &Cluster, name: &str, growth: f64) -> Result<()> {
    let read = async || {
        Metrics::scrape(cluster.members()[0].client_url())
            .await?
            .value(name)
    };
    let expected = read().await? + growth;
    let wait = async {
        while read().await? < expected {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    tokio::time::timeout(WAIT, wait).await?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn received_changes_are_written_privately_when_the_cluster_dies() -> Result<()> {
    let (mut cluster, binary) = (start_saved().await?, metastore_binary()?);
    let mut archiver = start_archiver(Command::new(&binary), &cluster, "3600").await?;
    cluster.clients(0).await?.kv.put(put("key", "last")).await?;
    // Between two of its reads the archiver has received a response on the connection of the watch.
    wait_for_growth(&cluster, "etcd_mvcc_range_total", 2.0).await?;
    cluster.member(0).kill()?;
    archiver.wait_for_text("retrying", WAIT).await?;
    // The operator uploads files when it reads a line.
    archiver.wait_for_text("3 behind", WAIT).await?;
    archiver.kill()?;
    let messages = restore(&binary, &cluster, &["archive"])?;
    ensure!(
        messages.contains("reached revision 3, the state at "),
        "{messages}"
    );
    let archive = cluster.directory().join("archive");
    ensure!(archive.metadata()?.permissions().mode() & 0o777 == 0o700);
    for file in fs::read_dir(archive)? {
        ensure!(file?.metadata()?.permissions().mode() & 0o777 == 0o600);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_was_ahead_spoils_no_later_time() -> Result<()> {
    let cluster = start_saved().await?;
    let binary = metastore_binary()?;
    let clock = SteppedClock::new(cluster.directory().join("clock"))?;
    let mut command = Command::new(&binary);
    command.envs(clock.environment()?);
    clock.set_offset(7200)?;
    let mut archiver = start_archiver(command, &cluster, "0").await?;

    clock.set_offset(0)?;
    let mut kv = cluster.clients(0).await?.kv;
    kv.put(put("key", "wanted")).await?;
    archiver.wait_for_line(|line| line == "3", WAIT).await?;
    // Of two reads that arrive, the archiver has sent the second one after this line.
    wait_for_growth(&cluster, "etcd_mvcc_range_total", 2.0).await?;
    let time = now()?;
    wait_for_growth(&cluster, "etcd_mvcc_range_total", 2.0).await?;
    kv.put(put("key", "mistake")).await?;
    archiver.signal(Signal::TERM)?;
    ensure!(archiver.wait(WAIT).await? == Exit::Code(0));

    let messages = restore(&binary, &cluster, &["archive", "--until-time", &time])?;
    ensure!(messages.contains("reached revision 3,"), "{messages}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the previous release"]
async fn soak_two_releases_continue_and_restore_one_archive() -> Result<()> {
    let cluster = start_saved().await?;
    let binaries = [released_binary()?, metastore_binary()?];
    for (revision, binary) in (3..=6).zip(binaries.iter().cycle()) {
        let mut archiver = start_archiver(Command::new(binary), &cluster, "0").await?;
        cluster.clients(0).await?.kv.put(put("key", "next")).await?;
        archiver
            .wait_for_line(|line| line.parse() == Ok(revision), WAIT)
            .await?;
        archiver.signal(Signal::TERM)?;
        ensure!(archiver.wait(WAIT).await? == Exit::Code(0));
        let mut concatenate = Command::new("sh");
        concatenate.args(["-c", "cat archive/*.changes >all"]);
        ensure!(
            concatenate
                .current_dir(cluster.directory())
                .status()?
                .success()
        );
        for (binary, changes) in binaries.iter().zip(["all", "archive"]) {
            let messages = restore(binary, &cluster, &[changes])?;
            ensure!(
                messages.contains(&format!("up to {revision} into")),
                "{messages}"
            );
        }
    }
    Ok(())
}
