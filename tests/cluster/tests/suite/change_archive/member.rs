//! The times and histories that the `--backup-dir` of a member offers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::write;
use metastore_harness::requests::{delete_range, put};
use metastore_harness::{
    Cluster, Engine, Member, Signal, Spec, Target, metastore_binary, released_binary,
};
use metastore_proto::requests::{IntoOp, txn};

use super::{WAIT, now};
use crate::backups::{snapshots, wait_for_snapshot};
use crate::damage_while_running::etcdctl;
use crate::offline::run;

fn backups(member: &Member) -> PathBuf {
    member.data_dir().join("backups")
}

/// Starts a single member, and waits for its first backup.
async fn start(flags: &[&str]) -> Result<Cluster> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1).with_flags(flags);
    let mut cluster = Cluster::prepare(&spec)?;
    let member = cluster.member(0);
    member.add_flag(format!("--backup-dir={}", backups(member).display()));
    let reserve = ("ETCD_BACKUP_RESERVE_BYTES".to_owned(), "512Mi".to_owned());
    member.environment_mut().push(reserve);

    cluster.start_members(0..1).await?;
    wait_for_snapshot(&backups(cluster.member(0)), 1).await?;
    Ok(cluster)
}

/// Adds the files of one directory to another, as `rsync` does.
fn merge(from: &Path, into: &Path) -> Result<()> {
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(from.join(".")).arg(into);
    ensure!(copy.status()?.success());
    Ok(())
}

async fn write_keys(member: &Member, prefix: &str, count: usize) -> Result<()> {
    for number in 0..count {
        write(member.client_url(), &format!("{prefix}{number}"), "").await?;
    }
    Ok(())
}

/// Returns the revision that a binary restores from backups.
fn restore_with(binary: &Path, backups: &Path, flags: &[&str]) -> Result<i64> {
    let scratch = tempfile::tempdir()?;
    let output = Command::new(binary)
        .args(["snapshot", "save", "--bump-revision=0", "--backup-dir"])
        .arg(backups)
        .args(flags)
        .arg(scratch.path().join("saved.db"))
        .output()?;
    let messages = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{messages}");

    let (_, rest) = messages.split_once("saved revision ").context("a result")?;
    Ok(rest.split(' ').next().unwrap_or_default().parse()?)
}

fn restore(backups: &Path, flags: &[&str]) -> Result<i64> {
    restore_with(&metastore_binary()?, backups, flags)
}

fn expect_error(result: Result<i64>, text: &str) -> Result<()> {
    let error = result.err().context("the restore has succeeded")?;
    ensure!(error.to_string().contains(text), "{error}");
    Ok(())
}

/// Returns the columns of `snapshot status`.
fn status(backups: &Path) -> Result<Vec<Vec<String>>> {
    let output = run(&["snapshot", "status", backups.to_str().context("a path")?])?;
    ensure!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout)?;
    let columns = |line: &str| line.split(", ").map(str::to_owned).collect();
    Ok(text.lines().map(columns).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_has_the_histories_of_a_machine_from_an_image_and_of_a_new_disk() -> Result<()> {
    let mut cluster = start(&[]).await?;
    let image = cluster.directory().join("image");
    let copy = cluster.directory().join("copy");
    let member = cluster.member(0);
    write_keys(member, "a", 2).await?;
    member.stop().await?;
    merge(member.data_dir(), &image)?;

    member.start().await?;
    write_keys(member, "b", 6).await?;
    member.stop().await?;
    merge(&backups(member), &copy)?;

    fs::remove_dir_all(member.data_dir())?;
    fs::rename(image, member.data_dir())?;
    let while_down = format!("--until-time={}", now()?);
    member.start().await?;
    write_keys(member, "c", 2).await?;
    member.stop().await?;
    merge(&backups(member), &copy)?;
    let own_backups = restore(&backups(member), &[&while_down]);
    expect_error(own_backups, "the nearest times that can be restored are")?;

    fs::remove_dir_all(member.data_dir())?;
    member.start().await?;
    wait_for_snapshot(&backups(member), 1).await?;
    member.stop().await?;
    merge(&backups(member), &copy)?;

    expect_error(restore(&copy, &[]), "3 histories have a newest state")?;
    expect_error(restore(&copy, &["--until-revision=4"]), "2 histories have")?;
    ensure!(restore(&copy, &["--until-revision=3"])? == 3);
    let windows = status(&copy)?;
    for (history, revision) in [("1", 9), ("2", 5), ("3", 1)] {
        ensure!(restore(&copy, &["--history", history])? == revision);
        let mut own = windows.iter().filter(|columns| columns[4] == history);
        let last = own.next_back().context("a window")?;
        ensure!(last[3] == revision.to_string(), "{windows:?}");
        ensure!(restore(&copy, &["--until-time", &last[2]])? == revision);
    }
    Ok(())
}

/// Writes 45,000 keys, deletes them at once, and writes one more. Returns the last revision.
async fn delete_many_keys(cluster: &Cluster) -> Result<i64> {
    let mut kv = cluster.clients(0).await?.kv;
    for batch in 0..45 {
        let keys = (0..1000).map(|number| format!("many/{batch:020}/{number:020}"));
        kv.txn(txn([], keys.map(|key| put(key, "").op()), []))
            .await?;
    }
    kv.delete_range(delete_range("many/", "many0")).await?;
    let last = kv.put(put("last", "")).await?.into_inner();
    Ok(last.header.context("a header")?.revision)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_after_a_large_deletion_loses_nothing() -> Result<()> {
    let mut cluster = start(&["--max-txn-ops=1000"]).await?;
    let revision = delete_many_keys(&cluster).await?;
    let member = cluster.member(0);
    member.stop().await?;

    ensure!(restore(&backups(member), &[])? == revision);
    ensure!(snapshots(&backups(member)) == [1], "the archive has ended");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_saves_what_only_a_snapshot_records() -> Result<()> {
    let mut cluster = start(&[]).await?;
    let member = cluster.member(0);
    etcdctl(member, &["user", "add", "last", "--no-password"])?;
    let process = member.process()?;
    process.signal(Signal::TERM)?;
    process.wait(WAIT).await?;

    // A machine that is too busy for the snapshot must say so.
    let warning = process.wait_for_text("may lack the last", WAIT).await;
    ensure!(snapshots(&backups(member)) == [1, 2] || warning.is_ok());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the previous release"]
async fn soak_two_releases_continue_and_restore_one_backup() -> Result<()> {
    let mut cluster = start(&["--max-txn-ops=1000"]).await?;
    let binaries = [released_binary()?, metastore_binary()?];
    // The previous release cannot archive this, but must restore it.
    let mut revision = delete_many_keys(&cluster).await?;
    let member = cluster.member(0);
    member.stop().await?;

    for binary in binaries.iter().cycle().take(3) {
        member.set_binary(Some(binary.clone()));
        member.start().await?;
        write_keys(member, "next", 1).await?;
        member.stop().await?;
        revision += 1;

        let windows = status(&backups(member))?;
        let until = &windows.last().context("a window")?[2];
        for binary in &binaries {
            for flags in [&[][..], &["--until-time", until]] {
                ensure!(restore_with(binary, &backups(member), flags)? == revision);
            }
        }
    }
    ensure!(snapshots(&backups(member)) == [1], "the archive has ended");
    Ok(())
}
