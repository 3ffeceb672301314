//! Backups that stay beyond their limits. The cases with a full disk are in `privileged::backups`.

use std::ffi::OsString;
use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::write;
use metastore_harness::{
    Cluster, Engine, Member, Process, Spec, Target, eventually, metastore_binary,
};

use super::{
    WAIT, directory, set_reserve, snapshot, snapshot_path, snapshots, start, wait_for_snapshot,
};
use crate::damage_while_running::{etcdctl, files_in};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_stays_until_the_command_that_reads_it_ends() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let saved = cluster.directory().join("saved.db");
    let member = cluster.member(0);
    let backups = directory(member);
    etcdctl(member, &["user", "add", "root", "--no-password"])?;
    etcdctl(member, &["user", "grant-role", "root", "root"])?;
    etcdctl(member, &["auth", "enable"])?;
    wait_for_snapshot(&backups, 2).await?;
    member.stop().await?;

    // The command never gets past a pipe without a writer.
    let first = snapshot_path(&backups, 1)?;
    let changes = files_in(&first.with_extension("changes"))?;
    fs::remove_file(&changes[0])?;
    ensure!(Command::new("mkfifo").arg(&changes[0]).status()?.success());
    let mut command = Command::new(metastore_binary()?);
    command.args(["snapshot", "save", "--backup-dir"]);
    command.args([&backups, &saved]);
    let mut reader = Process::spawn("save", &mut command, &saved.with_extension("log"))?;
    eventually("the command holds nothing", async || {
        Ok(File::open(&first)?.try_lock().is_err())
    })
    .await?;

    member.add_flag("--backup-retention=1s");
    member.start().await?;
    let text = "while a command reads it";
    member.process()?.wait_for_text(text, WAIT).await?;
    wait_for_snapshot(&backups, 4).await?;
    ensure!(first.exists(), "the held backup is deleted");

    reader.kill()?;
    eventually("the backup is still held", async || Ok(!first.exists())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shortage_below_the_reserve_pauses_the_backups_and_deletes_none() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &["--backup-retention=1s"]).await?;
    let member = cluster.member(0);
    let backups = directory(member);
    wait_for_snapshot(&backups, 2).await?;
    member.stop().await?;
    let before = snapshots(&backups);

    member.add_flag("--backup-retention=1h");
    // A flag conflicts with its variable.
    member.environment_mut().clear();
    member.add_flag("--backup-reserve-bytes=1024Ti");
    member.start().await?;
    let text = "backups leave 1073741824 MiB of their disk free";
    member.process()?.wait_for_text(text, WAIT).await?;
    write(member.client_url(), "key", "value").await?;
    member.stop().await?;
    ensure!(snapshots(&backups) == before, "{before:?}");
    Ok(())
}

/// Stops the member, and replaces its data by a copy that lacks the last archived change. Returns
/// the number of the backup with that change.
async fn lose_archived_change(cluster: &mut Cluster) -> Result<u64> {
    let older = cluster.directory().join("older");
    let member = cluster.member(0);
    let backups = directory(member);
    let files = member.data_dir().join("member");
    member.stop().await?;
    let copied = Command::new("cp")
        .arg("-a")
        .args([&files, &older])
        .status()?;
    ensure!(copied.success());
    member.start().await?;
    write(member.client_url(), "lost", "value").await?;
    eventually("the change is not archived", async || {
        let status = snapshot(&backups, "status DIR")?;
        Ok(status.trim_end().ends_with(", 2"))
    })
    .await?;
    member.stop().await?;

    let lost = *snapshots(&backups).last().context("a backup")?;
    fs::remove_dir_all(&files)?;
    fs::rename(&older, &files)?;
    Ok(lost)
}

/// Starts the member with a short retention, and checks that only the later backup expires.
async fn expect_kept(member: &mut Member, lost: u64) -> Result<()> {
    let backups = directory(member);
    member.add_flag("--backup-retention=1s");
    member.start().await?;
    eventually("the next backup does not expire", async || {
        Ok(!snapshots(&backups).contains(&(lost + 1)))
    })
    .await?;
    ensure!(
        snapshots(&backups).contains(&lost),
        "the last copy is deleted"
    );
    let line = member
        .process()?
        .wait_for_text("this member has lost", WAIT)
        .await?;
    let files = snapshot_path(&backups, lost)?.with_extension("*");
    ensure!(line.contains(&*files.to_string_lossy()), "{line}");
    ensure!(files.with_extension("keep").exists(), "it has no mark");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_with_lost_changes_stays_although_the_member_writes_past_it() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let lost = lose_archived_change(&mut cluster).await?;
    let member = cluster.member(0);

    member.start().await?;
    wait_for_snapshot(&directory(member), lost + 1).await?;
    for _ in 0..3 {
        write(member.client_url(), "later", "value").await?;
    }
    member.stop().await?;

    expect_kept(member, lost).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_with_lost_changes_stays_although_no_revision_shows_the_loss() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let lost = lose_archived_change(&mut cluster).await?;
    let member = cluster.member(0);

    // The member writes past the end of its backup before it can compare their revisions.
    let flags = member.flags_mut().clone();
    let environment = std::mem::take(member.environment_mut());
    let is_other_flag = |flag: &OsString| !flag.to_string_lossy().starts_with("--backup-dir");
    member.flags_mut().retain(is_other_flag);
    member.start().await?;
    for _ in 0..3 {
        write(member.client_url(), "later", "value").await?;
    }
    member.stop().await?;

    *member.flags_mut() = flags;
    *member.environment_mut() = environment;
    member.start().await?;
    wait_for_snapshot(&directory(member), lost + 1).await?;
    member.stop().await?;

    expect_kept(member, lost).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_cannot_be_written_is_an_error_with_its_path() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::Memory), 1))?;
    // Permissions would not stop root.
    let file = cluster.directory().join("file");
    fs::write(&file, "")?;
    let backups = file.join("backups");
    let member = cluster.member(0);
    member.add_flag(format!("--backup-dir={}", backups.display()));
    set_reserve(member, "512Mi");
    member.start().await?;

    let line = member
        .process()?
        .wait_for_text("takes no backups", WAIT)
        .await?;
    ensure!(line.contains(r#""level":"error""#), "{line}");
    ensure!(line.contains(&*backups.to_string_lossy()), "{line}");

    fs::remove_file(&file)?;
    wait_for_snapshot(&backups, 1).await
}
