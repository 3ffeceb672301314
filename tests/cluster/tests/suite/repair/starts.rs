//! Starts in which files are missing: a log that is mounted late, and data beside its backups.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{retry, write};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_harness::{Cluster, Engine, Member, Spec, Target};

use super::{WAIT, grow_from_one, healthy_id, spec, wait_for_log, wait_repaired};
use crate::offline::run;
use crate::runbooks::expect_value;

const LOST_DATA: &str = "this member has lost its data";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_whose_logs_are_mounted_late_keep_their_ids() -> Result<()> {
    let mut cluster = Cluster::prepare(&spec(Engine::Memory, 3))?;
    let root = cluster.directory().to_owned();
    let mounted = |index: usize| root.join(format!("wal-{index}"));
    let unmounted = |index: usize| root.join(format!("disk-{index}"));
    for index in 0..3 {
        let flag = format!("--wal-dir={}", mounted(index).display());
        cluster.member(index).add_flag(flag);
    }
    cluster.start_members(0..3).await?;
    write(cluster.member(0).client_url(), "key", "value").await?;

    for index in 0..3 {
        cluster.member(index).kill()?;
    }
    for index in 0..3 {
        fs::rename(mounted(index), unmounted(index))?;
        cluster.member(index).launch()?;
    }
    for index in 0..3 {
        wait_for_log(cluster.member(index), "holds no log").await?;
    }

    // The first two are a quorum, and could replace the third.
    for index in 0..2 {
        fs::rename(unmounted(index), mounted(index))?;
    }
    wait_for_log(cluster.member(2), "its volume may still be mounted").await?;
    fs::rename(unmounted(2), mounted(2))?;

    for member in cluster.members() {
        let id = retry("a start", WAIT, async || {
            healthy_id(member.client_url(), 3).await
        })
        .await?;
        ensure!(id == member.id(), "{} was replaced", member.name());
    }
    same_hashes(&urls(&cluster)).await.map(drop)
}

/// Restarts a member with backups, and stops it when it has one. Returns their directory.
async fn take_backup(member: &mut Member) -> Result<PathBuf> {
    let backups = member.data_dir().join("backups");
    member.stop().await?;
    member.add_flag(format!("--backup-dir={}", backups.display()));
    let reserve = ("ETCD_BACKUP_RESERVE_BYTES".to_owned(), "512Mi".to_owned());
    member.environment_mut().push(reserve);
    member.start().await?;

    let path = backups.display().to_string();
    retry("a backup", WAIT, async || {
        let status = run(&["snapshot", "status", &path])?;
        ensure!(status.status.success(), "{status:?}");
        Ok(())
    })
    .await?;
    member.stop().await?;
    Ok(backups)
}

fn restore(backups: &Path, member: &Member, flags: &[&str]) -> Result<()> {
    let arguments = [
        "snapshot",
        "restore",
        "--storage-engine=memory",
        &backups.display().to_string(),
        &format!("--data-dir={}", member.data_dir().display()),
        &format!("--name={}", member.name()),
        &format!("--initial-advertise-peer-urls={}", member.peer_url()),
        &format!("--initial-cluster={}={}", member.name(), member.peer_url()),
    ];
    let output = run(&[&arguments, flags].concat())?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_sole_member_does_not_serve_beside_its_backups() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let moved = cluster.directory().join("moved");
    let member = cluster.member(0);
    write(member.client_url(), "key", "value").await?;
    let backups = take_backup(member).await?;

    fs::remove_dir_all(member.data_dir().join("member"))?;
    expect_failed_start(member, 1, LOST_DATA).await?;
    restore(&backups, member, &[])?;
    member.start().await?;
    expect_value(member, Some("value")).await?;

    member.stop().await?;
    fs::remove_dir_all(member.data_dir().join("member"))?;
    fs::rename(&backups, moved)?;
    member.start().await?;
    expect_value(member, None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_founder_waits_beside_its_backups_until_its_cluster_calls() -> Result<()> {
    let mut cluster = grow_from_one().await?;
    take_backup(cluster.member(0)).await?;
    cluster.kill_all_but(0)?;

    let founder = cluster.member(0);
    fs::remove_dir_all(founder.data_dir().join("member"))?;
    founder.launch()?;
    wait_for_log(founder, LOST_DATA).await?;

    cluster.start_members(1..3).await?;
    wait_repaired(&mut cluster, 0).await?;
    same_hashes(&urls(&cluster)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_start_does_not_hide_the_loss_of_the_data() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let log = cluster.directory().join("wal");
    let member = cluster.member(0);
    let backups = take_backup(member).await?;

    // The log of a restored member does not begin at the first entry.
    let wal_dir = format!("--wal-dir={}", log.display());
    fs::remove_dir_all(member.data_dir().join("member"))?;
    restore(&backups, member, &[&wal_dir])?;
    member.add_flag(wal_dir);

    fs::remove_dir_all(member.data_dir().join("member"))?;
    expect_failed_start(member, 65, "missing or older than its log").await?;
    fs::remove_dir_all(log)?;
    expect_failed_start(member, 1, LOST_DATA).await.map(drop)
}
