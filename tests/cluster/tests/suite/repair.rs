//! Members with `--auto-repair`. The simulation interrupts their repairs.

mod adoption;
mod certificates;
mod soak;
mod starts;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::{expect_failed_start, transfer_leadership};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{finish_and_verify, same_hashes, urls};
use metastore_harness::{Cluster, Engine, Exit, Member, Metrics, Spec, Target, metastore_binary};

use crate::cluster::files;
use crate::corrupt_files::damage::replace_directory;
use crate::damage_while_running::{etcdctl, flip, settle_table, wait_for_metric, write_value};
use crate::runbooks::{back_up, restore};

const WAIT: Duration = Duration::from_secs(90);
const FLAG: &str = "--auto-repair";
const REPAIRED: &str = "this member is repaired";

fn spec(engine: Engine, members: usize) -> Spec {
    Spec::new(Target::MetaStore(engine), members).with_flags([FLAG])
}

fn corrupt(member: &Member) -> Result<()> {
    Ok(fs::write(
        member.data_dir().join("member/state/CURRENT"),
        "x",
    )?)
}

async fn wait_for_log(member: &mut Member, text: &str) -> Result<()> {
    member.process()?.wait_for_text(text, WAIT).await.map(drop)
}

/// Returns the id of a member that is ready, and counts this many voters.
async fn healthy_id(url: &str, voters: usize) -> Result<u64> {
    let status = lazy_clients(url)?.status().await?;
    let ready = metastore_harness::get(url, "/readyz").await?;
    let counted = Metrics::scrape(url).await?.value("metastore_raft_voters")?;
    ensure!(
        ready.status == 200 && counted == voters as f64,
        "{counted} voters; {}",
        ready.body
    );
    Ok(status.header.context("a header")?.member_id)
}

/// Waits until a member is a healthy voter with another id.
async fn wait_repaired(cluster: &mut Cluster, index: usize) -> Result<()> {
    let member = &cluster.members()[index];
    let repaired = retry("a repair", WAIT, async || {
        let id = healthy_id(member.client_url(), cluster.members().len()).await?;
        ensure!(id != member.id(), "the member has its old id");
        Ok(id)
    });
    let id = repaired.await.with_context(|| cluster.log_tails(15))?;
    cluster.member(index).set_id(id);
    Ok(())
}

/// Returns how many repairs still have their files.
fn count_kept(member: &Member) -> Result<usize> {
    let sets = fs::read_dir(member.data_dir().join("damaged"))?.flatten();
    Ok(sets
        .filter(|set| set.path().join("member").exists())
        .count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_waits_for_a_quorum_and_a_leader_with_the_flag() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags([STABLE_LEADER]);
    let mut cluster = Cluster::start(&spec).await?;
    write(cluster.member(2).client_url(), "key", "value").await?;
    transfer_leadership(&cluster, 0).await?;
    cluster.member(1).stop().await?;
    cluster.member(1).add_flag("--auto-repair");
    cluster.member(1).start().await?;
    let leader = cluster.member(0).name().to_owned();
    let damaged = cluster.member(2);
    damaged.stop().await?;
    corrupt(damaged)?;
    expect_failed_start(damaged, 65, FLAG).await?;

    let before = files(damaged.data_dir())?;
    damaged.add_flag(FLAG);
    damaged.launch()?;
    wait_for_log(damaged, &format!("the leader is {leader}")).await?;
    cluster.member(0).kill()?;
    wait_for_log(cluster.member(2), &format!("waiting for {leader}")).await?;
    ensure!(
        files(cluster.member(2).data_dir())? == before,
        "a waiting member has changed its files"
    );

    cluster.member(0).add_flag(FLAG);
    cluster.member(0).start().await?;
    wait_repaired(&mut cluster, 2).await?;
    wait_for_metric(cluster.member(2), "metastore_repairs_total", 1.0).await?;

    let log = cluster.member(1).process()?.lines();
    let is_failure = |line: &&String| line.contains("failed to apply request");
    let failures: Vec<_> = log.iter().filter(is_failure).collect();
    ensure!(failures.is_empty(), "the repair has logged {failures:?}");
    same_hashes(&urls(&cluster)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_repairs_itself_unnoticed_until_its_limit() -> Result<()> {
    let mut cluster = Cluster::prepare(&spec(Engine::Memory, 3).with_flags([STABLE_LEADER]))?;
    let (log, data) = (
        cluster.directory().join("wal"),
        cluster.member(2).data_dir().to_owned(),
    );
    cluster
        .member(2)
        .add_flag(format!("--wal-dir={}", log.display()));
    cluster.start_members(0..3).await?;
    transfer_leadership(&cluster, 0).await?;
    let options = LoadOptions {
        writers: 2,
        ..LoadOptions::light()
    };
    let load = Load::start("repair", &urls(&cluster)[..2], &options)?;
    load.progress(20, WAIT).await?;

    // The volume is not mounted yet, and then appears below the running member.
    let volume = cluster.directory().join("volume");
    cluster.member(2).stop().await?;
    fs::rename(&data, &volume)?;
    fs::remove_dir_all(&log)?;
    cluster.member(2).launch()?;
    wait_repaired(&mut cluster, 2).await?;
    cluster.member(2).pause()?;
    fs::rename(&data, cluster.directory().join("hidden"))?;
    fs::rename(&volume, &data)?;
    cluster.member(2).resume()?;
    wait_repaired(&mut cluster, 2).await?;

    for _ in 0..2 {
        cluster.member(2).kill()?;
        corrupt(cluster.member(2))?;
        cluster.member(2).launch()?;
        wait_repaired(&mut cluster, 2).await?;
        wait_for_log(cluster.member(2), REPAIRED).await?;
        ensure!(
            count_kept(cluster.member(2))? == 1,
            "only the last files are kept"
        );
    }
    let writes = finish_and_verify(load, &urls(&cluster)).await?;
    ensure!(writes.errors.is_empty(), "{:?}", writes.errors);
    cluster.member(2).kill()?;
    corrupt(cluster.member(2))?;
    expect_failed_start(cluster.member(2), 65, "3 times within a day")
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_with_a_bad_block_are_repaired_in_turn() -> Result<()> {
    let mut cluster = Cluster::start(&spec(Engine::RocksDb, 3)).await?;
    write_value(cluster.member(0)).await?;
    same_hashes(&urls(&cluster)).await?;
    for index in 1..3 {
        settle_table(cluster.member(index)).await?;
    }
    for index in 1..3 {
        flip(cluster.member(index), "sst")?;
        let read = etcdctl(cluster.member(index), &["get", "--consistency=s", "key"]);
        ensure!(read.is_err(), "the block is not read");
    }
    for index in 1..3 {
        wait_repaired(&mut cluster, index).await?;
    }
    same_hashes(&urls(&cluster)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_member_does_not_remove_restored_ones_whose_ids_it_has_replaced() -> Result<()>
{
    let mut cluster = Cluster::start(&spec(Engine::RocksDb, 3)).await?;
    let file = back_up(&cluster, "backup").await?;
    for index in 0..2 {
        cluster.member(index).stop().await?;
        corrupt(cluster.member(index))?;
        cluster.member(index).launch()?;
        wait_repaired(&mut cluster, index).await?;
    }
    same_hashes(&urls(&cluster)).await?;
    for index in 0..3 {
        cluster.member(index).stop().await?;
    }
    for index in 0..2 {
        restore(&cluster, index, &metastore_binary()?, &file, None)?;
    }
    cluster.start_members(0..2).await?;
    cluster.member(2).launch()?;
    ensure!(cluster.member(2).process()?.wait(WAIT).await? == Exit::Code(1));
    write(cluster.member(0).client_url(), "key", "restored").await?;
    same_hashes(&urls(&cluster)[..2]).await.map(drop)
}

/// Starts three members as kubeadm does: the first one names only itself.
async fn grow_from_one() -> Result<Cluster> {
    let spec = spec(Engine::Memory, 1).with_flags(["--strict-reconfig-check=false"]);
    let mut cluster = Cluster::start(&spec).await?;
    for _ in 1..3 {
        let index = cluster.prepare_member()?;
        let url = format!("--peer-urls={}", cluster.member(index).peer_url());
        etcdctl(
            cluster.member(0),
            &["member", "add", "new", &url, "--command-timeout=60s"],
        )?;
        cluster.set_initial_cluster(index, &Vec::from_iter(0..index));
        cluster.member(index).start().await?;
        let url = cluster.member(index).client_url().to_owned();
        let id = retry("a vote", WAIT, async || healthy_id(&url, index + 1).await).await?;
        cluster.member(index).set_id(id);
    }
    write(cluster.member(0).client_url(), "key", "value").await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_founder_is_repaired_unless_it_has_accepted_writes() -> Result<()> {
    let mut cluster = grow_from_one().await?;
    // The flags of the second member lack the third.
    for index in [1, 0] {
        cluster.member(index).kill()?;
        fs::remove_dir_all(cluster.member(index).data_dir())?;
        cluster.member(index).launch()?;
        wait_repaired(&mut cluster, index).await?;
    }
    for has_writes in [false, true] {
        same_hashes(&urls(&cluster)).await?;
        cluster.kill_all_but(0)?;
        let founder = cluster.member(0);
        founder.kill()?;
        fs::remove_dir_all(founder.data_dir())?;
        founder.start().await?;
        if has_writes {
            write(founder.client_url(), "other", "history").await?;
        }
        cluster.start_members(1..3).await?;
        if !has_writes {
            wait_repaired(&mut cluster, 0).await?;
        }
    }
    let founder = cluster.member(0);
    ensure!(founder.process()?.wait(WAIT).await? == Exit::Code(1));
    expect_failed_start(founder, 1, "takes itself for the only voter").await?;
    // Damage does not hide the other history.
    fs::remove_file(founder.data_dir().join("member/IDENTITY"))?;
    founder.launch()?;
    wait_for_log(founder, "the files may have the only copy of a write").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_copy_nor_a_removed_member_is_repaired() -> Result<()> {
    let spec = spec(Engine::Memory, 4).with_flags([STABLE_LEADER, "--strict-reconfig-check=false"]);
    let mut cluster = Cluster::start(&spec).await?;
    transfer_leadership(&cluster, 0).await?;
    let (copy, original) = (cluster.prepare_member()?, 2);
    cluster.member(original).stop().await?;
    let [from, to] = [original, copy].map(|index| &cluster.members()[index]);
    replace_directory(from.data_dir(), to.data_dir())?;
    corrupt(to)?;
    let flags = [
        format!("--name={}", from.name()),
        format!("--initial-advertise-peer-urls={}", from.peer_url()),
    ];
    cluster.set_initial_cluster(copy, &[original]);
    cluster
        .member(copy)
        .flags_mut()
        .extend(flags.map(Into::into));
    cluster.member(copy).launch()?;

    let removed = format!("{:x}", cluster.member(3).id());
    cluster.member(original).start().await?;
    etcdctl(
        cluster.member(0),
        &["member", "remove", &removed, "--command-timeout=60s"],
    )?;
    ensure!(cluster.member(3).process()?.wait(WAIT).await? == Exit::Code(0));
    wait_for_log(cluster.member(copy), "no other member calls").await?;
    let original = &cluster.members()[original];
    let id = retry("three voters", WAIT, async || {
        healthy_id(original.client_url(), 3).await
    })
    .await?;
    ensure!(id == original.id(), "the original was replaced");
    Ok(())
}
