//! Members of the previous release and of this one in one cluster, with either as the leader.

use anyhow::{Result, ensure};
use metastore_cluster_tests::faults::{Victim, kill, leader, transfer_leadership};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{finish_and_verify, same_hashes, urls};
use metastore_harness::{Cluster, Engine, Spec, Target, binary_of_release, released_binary};
use metastore_proto::FeatureLevel;

use super::WAIT;
use crate::feature_level::{wait_comparable_indexes, wait_level};
use crate::snapshot::{SLOW_WRITES, heavy_writes, wait_for_purge, wait_for_snapshot};
use Version::{LowerLevel, New, Old};

/// The feature level of [`LowerLevel`].
const LOWER_LEVEL: FeatureLevel = FeatureLevel::COUNTS_REVISIONS;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    /// The last release that does not announce its feature level.
    LowerLevel,
    Old,
    New,
}

fn set_version(cluster: &mut Cluster, index: usize, version: Version) -> Result<()> {
    let binary = match version {
        LowerLevel => Some(binary_of_release("0d5b666")?),
        Old => Some(released_binary()?),
        New => None,
    };
    cluster.member(index).set_binary(binary);
    Ok(())
}

fn prepare(engine: Engine, versions: [Version; 3]) -> Result<Cluster> {
    let spec = Spec::new(Target::MetaStore(engine), 3);
    let mut cluster = Cluster::prepare(&spec.with_flags(["--raft-log-retention-bytes=1048576"]))?;
    for (index, version) in versions.into_iter().enumerate() {
        set_version(&mut cluster, index, version)?;
    }
    Ok(cluster)
}

/// The others notice a killed leader by its connections, and a frozen one by their timers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_killed_or_frozen_leader_of_either_release_is_replaced() -> Result<()> {
    for versions in [[Old, New, New], [New, Old, Old]] {
        let mut cluster = prepare(Engine::RocksDb, versions)?;
        cluster.start_members(0..3).await?;
        let load = Load::start("mixed", &urls(&cluster), &LoadOptions::default())?;
        for index in 0..2 {
            transfer_leadership(&cluster, index).await?;
            let killed = kill(&mut cluster, Victim::Leader).await?;
            load.progress(200, WAIT).await?;
            cluster.start_members(killed).await?;
            transfer_leadership(&cluster, index).await?;
            cluster.member(index).pause()?;
            load.progress(200, WAIT).await?;
            cluster.member(index).resume()?;
        }
        finish_and_verify(load, &urls(&cluster)).await?;
    }
    Ok(())
}

/// The third member lags, and the first one is killed. So the second needs the vote of the third, and must send it a snapshot.
async fn elect_and_send_snapshot(engine: Engine, sender: Version, receiver: Version) -> Result<()> {
    let mut cluster = prepare(engine, [receiver, sender, receiver])?;
    cluster.start_members(0..3).await?;
    let urls = urls(&cluster);
    transfer_leadership(&cluster, 0).await?;
    cluster.member(2).stop().await?;
    let load = Load::start("behind", &urls[..2], &heavy_writes())?;
    wait_for_purge(&cluster, &[0, 1], 1).await?;
    load.set_pause(SLOW_WRITES);
    cluster.member(0).kill()?;
    cluster.member(2).start().await?;
    wait_for_snapshot(cluster.member(2)).await?;
    ensure!(leader(&cluster).await? == 1);
    load.progress(50, WAIT).await?;
    cluster.member(0).start().await?;
    finish_and_verify(load, &urls).await?;
    // The other release opens the received state.
    cluster.member(2).kill()?;
    set_version(&mut cluster, 2, sender)?;
    cluster.member(2).start().await?;
    same_hashes(&urls).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn either_release_elects_the_other_and_installs_its_snapshot() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        elect_and_send_snapshot(engine, Old, New).await?;
        elect_and_send_snapshot(engine, New, Old).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_member_of_0d5b666_lowers_the_level_from_its_first_start_until_its_upgrade() -> Result<()>
{
    let mut cluster = prepare(Engine::Memory, [New, New, LowerLevel])?;
    let urls = urls(&cluster);
    cluster.start_members(0..2).await?;
    wait_level(&urls[..2], FeatureLevel::SUPPORTED).await?;
    cluster.member(2).start().await?;
    wait_level(&urls[..2], LOWER_LEVEL).await?;
    // While the third member is down, only the files tell its level, to either release.
    for version in [LowerLevel, New] {
        kill(&mut cluster, Victim::All).await?;
        for index in 0..2 {
            set_version(&mut cluster, index, version)?;
        }
        cluster.start_members(0..2).await?;
        wait_comparable_indexes(&urls[..2], LOWER_LEVEL).await?;
        if version == New {
            wait_level(&urls[..2], LOWER_LEVEL).await?;
        }
        set_version(&mut cluster, 2, version)?;
        cluster.member(2).start().await?;
    }
    wait_level(&urls, FeatureLevel::SUPPORTED).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: tests/cluster/run.sh --ignored upgrade::"]
async fn this_version_and_0d5b666_count_revisions_while_a_member_has_never_started() -> Result<()> {
    let mut cluster = prepare(Engine::Memory, [LowerLevel, New, New])?;
    cluster.start_members(0..2).await?;
    wait_comparable_indexes(&urls(&cluster)[..2], LOWER_LEVEL).await
}
