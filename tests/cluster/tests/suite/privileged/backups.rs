//! Backups on the disk of their member, when it is about to be full.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::write;
use metastore_cluster_tests::disk::SmallDisk;
use metastore_harness::{Cluster, Engine, Member, Metrics, Spec, Target, eventually};

use crate::backups::{snapshot_path, snapshots, wait_for_snapshot};
use crate::damage_while_running::{etcdctl, wait_for_metric};
use crate::offline::fill;

const WAIT: Duration = Duration::from_secs(90);
const DISK_MEBIBYTES: u64 = 1500;
/// With so little free space, writes are in danger.
const CRITICAL_MEBIBYTES: u64 = 200;
/// Deleting a backup of this size helps.
const BACKUP_MEBIBYTES: u64 = 20;

fn data_dir(disk: &SmallDisk) -> PathBuf {
    disk.path().join("data")
}

/// Starts a member on the disk, and waits for its first backup.
async fn start(disk: &SmallDisk, backups: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::Memory), 1))?;
    let member = cluster.member(0);
    member.add_flag(format!("--data-dir={}", data_dir(disk).display()));
    member.add_flag(format!("--backup-dir={}", backups.display()));
    member.start().await?;
    wait_for_snapshot(backups, 1).await?;
    Ok(cluster)
}

/// Leaves a backup with large changes, and a newer one with a large snapshot.
async fn add_large_backups(cluster: &Cluster, backups: &Path) -> Result<()> {
    fill(cluster, BACKUP_MEBIBYTES).await?;
    let member = &cluster.members()[0];
    etcdctl(member, &["user", "add", "root:secret"])?;
    etcdctl(member, &["auth", "enable"])?;
    wait_for_snapshot(backups, 2).await
}

/// Waits until the backups have failed twice more, and so have had a whole step to give way.
async fn wait_for_failed_steps(member: &Member) -> Result<()> {
    let errors = async || {
        let metrics = Metrics::scrape(member.client_url()).await?;
        metrics.value("metastore_backup_errors_total")
    };
    let before = errors().await?;
    eventually("no error is counted", async || {
        Ok(errors().await? >= before + 2.0)
    })
    .await
}

async fn wait_until_deleted(backups: &Path) -> Result<()> {
    eventually("a backup is kept", async || {
        Ok(snapshots(backups).is_empty())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_give_way_to_writes_if_that_helps() -> Result<()> {
    let disk = SmallDisk::new(DISK_MEBIBYTES)?;
    let backups = disk.path().join("backups");
    let mut cluster = start(&disk, &backups).await?;
    disk.fill(CRITICAL_MEBIBYTES)?;
    wait_for_failed_steps(cluster.member(0)).await?;
    ensure!(snapshots(&backups) == [1], "a small backup is deleted");

    disk.free_space()?;
    fill(&cluster, BACKUP_MEBIBYTES).await?;
    let member = cluster.member(0);
    eventually("the changes are not archived", async || {
        let metrics = Metrics::scrape(member.client_url()).await?;
        Ok(metrics.value("metastore_backup_bytes")? > (BACKUP_MEBIBYTES << 20) as f64)
    })
    .await?;

    // After a restart on a full disk, no archiver confirms that the member continues the backup.
    member.stop().await?;
    disk.fill(CRITICAL_MEBIBYTES)?;
    member.start().await?;
    wait_until_deleted(&backups).await?;
    write(member.client_url(), "key", "value").await?;

    disk.free_space()?;
    wait_for_snapshot(&backups, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_keeps_its_newest_intact_backup() -> Result<()> {
    let disk = SmallDisk::new(DISK_MEBIBYTES)?;
    let backups = disk.path().join("backups");
    let mut cluster = start(&disk, &backups).await?;
    add_large_backups(&cluster, &backups).await?;
    let newest = snapshot_path(&backups, 2)?;
    let mut content = fs::read(&newest)?;
    *content.last_mut().context("a checksum")? ^= 1;
    fs::write(&newest, content)?;

    let member = cluster.member(0);
    fs::rename(data_dir(&disk), disk.path().join("moved"))?;
    wait_for_metric(member, "metastore_storage_damage", 4.0).await?;
    disk.fill(CRITICAL_MEBIBYTES)?;

    member
        .process()?
        .wait_for_text("this member reports damage", WAIT)
        .await?;
    wait_for_failed_steps(member).await?;
    ensure!(snapshots(&backups) == [1, 2], "{:?}", snapshots(&backups));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with btrfs; part of `make soak`"]
async fn soak_backups_in_another_subvolume_give_way_to_writes() -> Result<()> {
    let disk = SmallDisk::btrfs(DISK_MEBIBYTES)?;
    let backups = disk.path().join("backups");
    let mut command = Command::new("btrfs");
    let created = command
        .args(["subvolume", "create"])
        .arg(&backups)
        .output()?;
    ensure!(created.status.success(), "{created:?}");
    let cluster = start(&disk, &backups).await?;
    add_large_backups(&cluster, &backups).await?;

    disk.fill(CRITICAL_MEBIBYTES / 2)?;
    wait_until_deleted(&backups).await
}
