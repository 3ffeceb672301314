//! Restores and backups that could give other data than the administrator has asked for.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::write;
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_harness::{Cluster, Engine, Member, Spec, Target, metastore_binary};

use super::{run, save, start_restored};
use crate::corrupt_files::damage::replace_directory;
use crate::runbooks::expect_value;

const MEMORY: &str = "--storage-engine=memory";

fn spec(members: usize) -> Spec {
    Spec::new(Target::MetaStore(Engine::Memory), members)
}

/// Writes a value, and saves a snapshot with it.
async fn back_up(cluster: &Cluster, value: &str) -> Result<PathBuf> {
    let file = cluster.directory().join(value);
    write(cluster.members()[0].client_url(), "key", value).await?;
    save(&cluster.clients(0).await?, &file).await?;
    Ok(file)
}

/// Restores a file to the same raised revision as any other file.
fn restore_raised(binary: &Path, member: &mut Member, file: &Path) -> Result<()> {
    let flags = member.flags_mut().iter();
    let mut flags: Vec<String> = flags.map(|flag| flag.to_string_lossy().into()).collect();
    flags.retain(|flag| flag.starts_with("--name") || flag.starts_with("--initial-"));
    flags.retain(|flag| !flag.contains("-state="));

    let output = Command::new(binary)
        .args(["snapshot", "restore", MEMORY])
        .args([
            "--bump-revision=1000",
            "--seen-revision=100",
            "--mark-compacted",
        ])
        .args(flags)
        .arg(file)
        .arg("--data-dir")
        .arg(member.data_dir())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_restored_to_another_time_does_not_join() -> Result<()> {
    let original = Cluster::start(&spec(1)).await?;
    let earlier = back_up(&original, "earlier").await?;
    let later = back_up(&original, "later").await?;

    let mut restored = Cluster::prepare(&spec(3))?;
    for (index, file) in [&later, &later, &earlier].into_iter().enumerate() {
        restore_raised(&metastore_binary()?, restored.member(index), file)?;
    }
    restored.start_members(0..2).await?;

    expect_failed_start(restored.member(2), 1, "they were not restored together").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_of_a_member_is_not_saved_with_the_log_of_its_original() -> Result<()> {
    let mut cluster = Cluster::prepare(&spec(1))?;
    let root = cluster.directory().to_owned();
    let path = |name: &str| root.join(name).display().to_string();
    let member = cluster.member(0);
    member.add_flag(format!("--wal-dir={}", path("wal")));

    member.start().await?;
    write(member.client_url(), "key", "last night").await?;
    member.stop().await?;
    replace_directory(member.data_dir(), &root.join("copy"))?;
    replace_directory(&root.join("wal"), &root.join("wal-copy"))?;
    member.start().await?;
    write(member.client_url(), "key", "today").await?;
    member.stop().await?;

    let save_copy = [
        "snapshot",
        "save",
        &path("state.db"),
        "--data-dir",
        &path("copy"),
    ];
    let refused = run(&save_copy)?;
    let message = String::from_utf8_lossy(&refused.stderr);
    ensure!(
        !refused.status.success() && message.contains("is a copy of"),
        "{message}"
    );

    let saved = run(&[&save_copy[..], &["--wal-dir", &path("wal-copy")]].concat())?;
    ensure!(saved.status.success(), "{saved:?}");
    let restored = start_restored(&spec(1), &root.join("state.db"), &[MEMORY]).await?;
    expect_value(&restored.members()[0], Some("last night")).await?;

    // The original keeps its log when it is renamed.
    fs::rename(member.data_dir(), root.join("renamed"))?;
    let saved = run(&[
        "snapshot",
        "save",
        &path("state.db"),
        "--data-dir",
        &path("renamed"),
    ])?;
    ensure!(saved.status.success(), "{saved:?}");

    // The copy does not get that log by taking the place of the original.
    fs::rename(root.join("copy"), member.data_dir())?;
    let in_place = member.data_dir().display().to_string();
    let refused = run(&[
        "snapshot",
        "save",
        &path("state.db"),
        "--data-dir",
        &in_place,
    ])?;
    ensure!(!refused.status.success(), "{refused:?}");
    Ok(())
}

mod upgrade {
    use metastore_cluster_tests::verify::{same_hashes, urls};
    use metastore_harness::released_binary;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the previous release"]
    async fn one_file_that_both_versions_have_restored_forms_a_cluster() -> Result<()> {
        let original = Cluster::start(&spec(1)).await?;
        let file = back_up(&original, "backup").await?;

        let mut restored = Cluster::prepare(&spec(3))?;
        restore_raised(&released_binary()?, restored.member(0), &file)?;
        for index in 1..3 {
            restore_raised(&metastore_binary()?, restored.member(index), &file)?;
        }
        restored.member(2).set_binary(Some(released_binary()?));
        restored.start_members(0..3).await?;

        for member in restored.members() {
            expect_value(member, Some("backup")).await?;
        }
        same_hashes(&urls(&restored)).await.map(drop)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the previous release"]
    async fn the_first_start_compares_what_the_previous_release_has_restored() -> Result<()> {
        let original = Cluster::start(&spec(1)).await?;
        let earlier = back_up(&original, "earlier").await?;
        let later = back_up(&original, "later").await?;

        let mut restored = Cluster::prepare(&spec(3))?;
        for (index, file) in [&later, &later, &earlier].into_iter().enumerate() {
            restore_raised(&released_binary()?, restored.member(index), file)?;
        }
        restored.start_members(0..2).await?;

        expect_failed_start(restored.member(2), 1, "they were not restored together").await?;
        Ok(())
    }
}
