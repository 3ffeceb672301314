//! `metastore follow`, and restores of a snapshot with the archived changes after it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::build::{delete_range, physical_compaction, put};
use metastore_conformance::{expect, runtime, start_cluster, targets};
use metastore_harness::{Cluster, Exit, Process, Signal, Spec, Target, metastore_binary};

use super::{Content, content, restored, save, write_history};

const WAIT: Duration = Duration::from_secs(60);

/// Archives the changes of a cluster after a revision, read from its first member.
fn follow(cluster: &Cluster, after: i64, directory: &Path) -> Result<Process> {
    let mut command = std::process::Command::new(metastore_binary()?);
    command
        .args(["follow", "--every=1", "--from"])
        .arg(cluster.members()[0].client_url())
        .arg(format!("--after={after}"))
        .arg("--into")
        .arg(directory);
    Process::spawn(
        "follow",
        &mut command,
        &cluster.directory().join("follow.log"),
    )
}

/// Waits until all changes up to a revision are archived.
async fn wait_until_archived(follower: &mut Process, revision: i64) -> Result<()> {
    let is_archived = |line: &str| {
        line.parse::<i64>()
            .is_ok_and(|archived| archived >= revision)
    };
    follower.wait_for_line(is_archived, WAIT).await.map(drop)
}

/// Stops the process as with Ctrl-C.
async fn stop(mut follower: Process) -> Result<()> {
    follower.signal(Signal::INT)?;
    let exit = follower.wait(WAIT).await?;
    ensure!(exit == Exit::Code(0), "{}", follower.tail(20));
    Ok(())
}

/// Concatenates all files of a directory in the order of their names.
fn concatenate_files(directory: &Path) -> Result<PathBuf> {
    let files = std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut files = files.collect::<Result<Vec<_>>>()?;
    files.sort();
    let mut content = Vec::new();
    for file in files {
        content.extend(std::fs::read(file)?);
    }
    let path = directory.with_extension("all");
    std::fs::write(&path, content)?;
    Ok(path)
}

/// Returns the content of a cluster after compacting it at the same revision as another one.
async fn content_after_compaction(cluster: &Cluster, expected: &Content) -> Result<Content> {
    let actual = content(cluster, 0).await?;
    if actual.compact_revision >= expected.compact_revision {
        return Ok(actual);
    }
    cluster
        .clients(0)
        .await?
        .kv
        .compact(physical_compaction(expected.compact_revision))
        .await?;
    content(cluster, 0).await
}

async fn compare_restored_revisions(source: Target, target: Target) -> Result<()> {
    let cluster = start_cluster(&Spec::new(source, 1)).await?;
    let mut clients = cluster.clients(0).await?;
    write_history(&mut clients, 77).await?;
    let snapshot = cluster.directory().join("there.db");
    save(&cluster, &snapshot).await?;
    let after = content(&cluster, 0).await?.revision;
    let directory = cluster.directory().join("kept");

    let mut follower = follow(&cluster, after, &directory)?;
    wait_until_archived(&mut follower, after).await?;
    write_history(&mut clients, 78).await?;
    let at_revision = content(&cluster, 0).await?;
    wait_until_archived(&mut follower, at_revision.revision).await?;
    follower.kill()?;

    clients.kv.delete_range(delete_range("a", "z")).await?;
    let revision_without_archive = content(&cluster, 0).await?.revision;
    let mut follower = follow(&cluster, after, &directory)?;
    wait_until_archived(&mut follower, revision_without_archive).await?;
    write_history(&mut clients, 79).await?;
    let newest = content(&cluster, 0).await?;
    wait_until_archived(&mut follower, newest.revision).await?;
    stop(follower).await?;

    let changes = format!("--changes={}", concatenate_files(&directory)?.display());
    let until_flag = format!("--until-revision={}", at_revision.revision);
    for (flags, expected) in [
        (&[&*changes, &until_flag][..], at_revision),
        (&[&*changes][..], newest),
    ] {
        let restored_cluster = restored(target, 1, &snapshot, flags).await?;
        expect(
            "restored",
            content_after_compaction(&restored_cluster, &expected).await?,
            expected,
        )?;
        // The cluster accepts further writes.
        write_history(&mut restored_cluster.clients(0).await?, 80).await?;
    }
    Ok(())
}

#[test]
fn a_cluster_is_restored_to_any_revision() -> Result<()> {
    runtime()?.block_on(async {
        for target in targets()? {
            compare_restored_revisions(Target::Etcd, target).await?;
            compare_restored_revisions(target, target).await?;
        }
        Ok(())
    })
}

/// Checks that the changes of a cluster are not appended to an archive, for the reason `reason`.
async fn expect_archive_rejected(
    cluster: &Cluster,
    after: i64,
    directory: &Path,
    reason: &str,
) -> Result<()> {
    let mut follower = follow(cluster, after, directory)?;
    let exit = follower.wait(WAIT).await?;
    let log = follower.tail(20);
    ensure!(exit == Exit::Code(3) && log.contains(reason), "{log}");
    Ok(())
}

#[test]
fn changes_of_another_cluster_are_not_appended_to_an_archive() -> Result<()> {
    runtime()?.block_on(async {
        for target in targets()? {
            let cluster = start_cluster(&Spec::new(target, 1)).await?;
            let mut clients = cluster.clients(0).await?;
            write_history(&mut clients, 77).await?;
            let directory = cluster.directory().join("kept");
            let mut follower = follow(&cluster, 1, &directory)?;
            let exit = follower.wait(WAIT).await?;
            ensure!(exit == Exit::Code(3), "{}", follower.tail(20));

            let after = content(&cluster, 0).await?.revision;
            let archive_without_changes = cluster.directory().join("quiet");
            let mut follower = follow(&cluster, after, &archive_without_changes)?;
            wait_until_archived(&mut follower, after).await?;
            stop(follower).await?;
            let mut follower = follow(&cluster, after, &directory)?;
            // `write_history` compacts, which must not happen before the watch has begun.
            wait_until_archived(&mut follower, after).await?;
            write_history(&mut clients, 78).await?;
            let newest = content(&cluster, 0).await?.revision;
            wait_until_archived(&mut follower, newest).await?;
            stop(follower).await?;

            let other_cluster = start_cluster(&Spec::new(target, 1)).await?;
            let mut other_clients = other_cluster.clients(0).await?;
            other_clients.kv.put(put("first", "x")).await?;
            write_history(&mut other_clients, 77).await?;
            expect_archive_rejected(
                &other_cluster,
                after,
                &directory,
                "the cluster is at revision",
            )
            .await?;
            // This archive contains no changes after the snapshot.
            expect_archive_rejected(
                &other_cluster,
                after,
                &archive_without_changes,
                "another history",
            )
            .await?;
            write_history(&mut other_clients, 78).await?;
            expect_archive_rejected(&other_cluster, after, &directory, "another history").await?;
        }
        Ok(())
    })
}
