//! When etcd can start again on the directory of a member that has run MetaStore.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_cluster_tests::verify::urls;
use metastore_harness::requests::get;
use metastore_harness::{Cluster, Exit, Spec, Target};
use metastore_proto::etcdserverpb::RangeResponse;

use super::check::expect_result;
use super::{
    METASTORE, WAIT, expect_etcd_error, expect_fence, import, relaunch, start_etcd_cluster,
    switch_and_forward, switch_and_start, wait_for_log,
};
use crate::etcd_directory::restore_with_etcdutl;
use crate::offline::save;

const PARTIAL_RETURN: &str = "only some members have returned to etcd";

async fn read(url: &str) -> Result<RangeResponse> {
    let response = retry("a read", WAIT, async || {
        Ok(lazy_clients(url)?.kv.range(get("key")).await?.into_inner())
    });
    response.await
}

async fn term(url: &str) -> Result<u64> {
    Ok(read(url).await?.header.context("no header")?.raft_term)
}

async fn expect_value(url: &str, value: &str) -> Result<()> {
    let kvs = read(url).await?.kvs;
    ensure!(kvs.len() == 1 && kvs[0].value == value, "{url}: {kvs:?}");
    Ok(())
}

/// Starts etcd on the directories of all members, which must have been stopped. All must return `value`.
async fn return_to_etcd(cluster: &mut Cluster, value: &str) -> Result<()> {
    for index in 0..3 {
        relaunch(cluster.member(index), Target::Etcd).await?;
    }
    for url in urls(cluster) {
        expect_value(&url, value).await?;
    }
    Ok(())
}

/// Switches a majority and reverts it. Then switches it again, and deletes etcd's files.
async fn revert_and_finish(mut cluster: Cluster) -> Result<()> {
    let url = cluster.members()[0].client_url().to_owned();
    switch_and_forward(cluster.member(0)).await?;
    write(&url, "key", "forwarded").await?;
    switch_and_start(cluster.member(1)).await?;
    write(&url, "key", "reverted").await?;
    cluster.member(2).stop().await?;
    for index in [0, 1] {
        expect_fence(cluster.member(index)).await?;
        import("revert", cluster.member(index))?;
    }
    return_to_etcd(&mut cluster, "forwarded").await?;

    switch_and_forward(cluster.member(0)).await?;
    switch_and_start(cluster.member(1)).await?;
    write(&url, "key", "finished").await?;
    import("finish", cluster.member(0))?;
    expect_fence(cluster.member(0)).await?;
    // A copy of `member` has only the fence in the log.
    fs::remove_file(cluster.member(0).data_dir().join("proxy"))?;
    expect_etcd_error(cluster.member(0), "switched-to-metastore").await?;
    relaunch(cluster.member(0), METASTORE).await?;
    expect_value(&url, "finished").await
}

#[tokio::test]
async fn only_revert_lets_etcd_start_again() -> Result<()> {
    revert_and_finish(start_etcd_cluster().await?).await
}

#[tokio::test]
async fn only_revert_lets_etcd_start_again_with_a_separate_log() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::Etcd, 3))?;
    for index in 0..3 {
        let member = cluster.member(index);
        let directory = member.data_dir().with_extension("segments");
        member.add_flag(format!("--wal-dir={}", directory.display()));
    }
    cluster.start_members(0..3).await?;
    cluster.wait_for_versions().await?;
    revert_and_finish(cluster).await
}

#[tokio::test]
async fn a_member_that_was_not_reverted_stays_out_of_the_next_switch() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let urls = urls(&cluster);
    switch_and_forward(cluster.member(0)).await?;
    switch_and_start(cluster.member(1)).await?;
    // With the longer log, this member could lead the next cluster.
    for _ in 0..10 {
        write(&urls[0], "key", "reverted").await?;
    }
    let reverted_term = term(&urls[0]).await?;
    cluster.member(1).stop().await?;
    import("revert", cluster.member(1))?;
    relaunch(cluster.member(1), Target::Etcd).await?;
    // In an earlier term, the indexes alone would tell the logs apart.
    while term(&urls[2]).await? < reverted_term {
        cluster.member(2).kill()?;
        for index in [1, 2] {
            relaunch(cluster.member(index), Target::Etcd).await?;
        }
    }
    write(&urls[2], "key", "etcd").await?;

    relaunch(cluster.member(2), METASTORE).await?;
    wait_for_log(cluster.member(2), PARTIAL_RETURN).await?;
    // While the reverted member is down, only the histories show the difference.
    cluster.member(1).stop().await?;
    wait_for_log(cluster.member(2), "had taken over from etcd").await?;
    cluster.member(0).stop().await?;
    switch_and_start(cluster.member(1)).await?;
    cluster.member(0).launch()?;
    wait_for_log(cluster.member(0), "differs from a quorum").await?;
    for url in &urls[1..] {
        expect_value(url, "etcd").await?;
    }
    Ok(())
}

/// A restore resets the terms and indexes of etcd, so its newer data looks like the past of the other member.
#[tokio::test]
async fn a_member_that_was_left_out_of_a_restore_does_not_replace_the_writes_of_etcd() -> Result<()>
{
    let mut cluster = start_etcd_cluster().await?;
    let urls = urls(&cluster);
    switch_and_forward(cluster.member(0)).await?;
    for index in [1, 2] {
        switch_and_start(cluster.member(index)).await?;
    }
    let file = cluster.directory().join("snapshot.db");
    retry("a snapshot", WAIT, async || {
        save(&lazy_clients(&urls[0])?, &file).await
    })
    .await?;
    write(&urls[0], "key", "left out").await?;
    for index in 0..3 {
        cluster.member(index).stop().await?;
    }
    for index in [1, 2] {
        restore_with_etcdutl(cluster.member(index), &file, &[])?;
        relaunch(cluster.member(index), Target::Etcd).await?;
    }
    write(&urls[1], "key", "etcd").await?;

    cluster.member(0).launch()?;
    expect_result(&mut cluster, 1, &[], 1, PARTIAL_RETURN).await?;
    relaunch(cluster.member(1), METASTORE).await?;
    wait_for_log(cluster.member(1), PARTIAL_RETURN).await?;
    let exit = cluster.member(1).process()?.wait(WAIT).await?;
    ensure!(exit == Exit::Code(1), "{exit:?}");
    cluster.member(0).stop().await?;
    cluster.member(1).launch()?;
    switch_and_start(cluster.member(2)).await?;
    expect_value(&urls[1], "etcd").await
}

/// The rollback of kubeadm does this.
#[tokio::test]
async fn nothing_starts_on_a_copy_of_member_from_before_the_switch_until_revert() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
    let backup = cluster.directory().join("backup");
    let member = cluster.member(0);
    let url = member.client_url().to_owned();
    let current = member.data_dir().join("member");
    write(&url, "key", "etcd").await?;
    member.stop().await?;
    let copied = Command::new("cp")
        .arg("-r")
        .args([&current, &backup])
        .status()?;
    ensure!(copied.success(), "cp: {copied}");
    relaunch(member, METASTORE).await?;
    write(&url, "key", "MetaStore").await?;
    expect_fence(member).await?;

    fs::remove_dir_all(&current)?;
    fs::rename(&backup, &current)?;
    member.set_target(METASTORE);
    expect_failed_start(member, 65, "replaced by an older copy").await?;
    expect_fence(member).await?;
    import("revert", member)?;
    member.launch()?;
    expect_value(&url, "etcd").await
}
