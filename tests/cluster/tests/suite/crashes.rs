//! kill -9 under load.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_cluster_tests::faults::{Victim, kill, restart};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::revision_watcher::RevisionWatchers;
use metastore_cluster_tests::verify::{urls, verify_writes};
use metastore_cluster_tests::{seeded_random, soak};
use metastore_harness::{Cluster, Engine, Spec, Target};
use rand::RngExt;

const RECOVERY: Duration = Duration::from_secs(60);

struct KillResults {
    kills: usize,
    acknowledged: usize,
    unknown: usize,
    responses: u64,
}

/// Kills `victims` in turn under load until `is_done`, and then verifies all writes.
async fn kill_repeatedly(
    engine: Engine,
    size: usize,
    victims: &[Victim],
    is_done: impl Fn(usize) -> bool,
) -> Result<KillResults> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(engine), size)).await?;
    let urls = urls(&cluster);
    let options = LoadOptions::default();
    let load = Load::start("kill", &urls, &options)?;
    let watchers = RevisionWatchers::start(&urls, &load.acknowledgements())?;
    let (mut kills, mut random) = (0, seeded_random());
    for victim in victims.iter().cycle() {
        load.progress(200, RECOVERY).await?;
        // The interval varies, so that background tasks are interrupted in different phases.
        let delay = random.random_range(0..400);
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let killed = kill(&mut cluster, *victim).await?;
        kills += 1;
        if *victim != Victim::All && size > 1 {
            // The other members continue without the killed ones.
            load.progress(50, RECOVERY).await?;
        }
        restart(&mut cluster, &killed, &watchers).await?;
        if is_done(kills) {
            break;
        }
    }
    load.progress(100, RECOVERY).await?;
    let writes = load.finish().await?;
    let responses = watchers.finish().await?;
    ensure!(responses > 0, "no member answered a reader");
    verify_writes(&urls, &writes).await?;
    Ok(KillResults {
        kills,
        acknowledged: writes.acknowledged.len(),
        unknown: writes.unknown.len(),
        responses,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_on_rocksdb_loses_no_write() -> Result<()> {
    kill_repeatedly(Engine::RocksDb, 1, &[Victim::All], |kills| kills == 5).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_in_memory_loses_no_write() -> Result<()> {
    kill_repeatedly(Engine::Memory, 1, &[Victim::All], |kills| kills == 5).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_lose_no_write_when_any_of_them_is_killed() -> Result<()> {
    let victims = [
        Victim::Leader,
        Victim::Follower,
        Victim::All,
        Victim::Leader,
    ];
    let count = victims.len();
    kill_repeatedly(Engine::RocksDb, 3, &victims, |kills| kills == count).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_members_continue_when_two_are_killed() -> Result<()> {
    let victims = [Victim::Minority, Victim::All, Victim::Minority];
    let count = victims.len();
    kill_repeatedly(Engine::RocksDb, 5, &victims, |kills| kills == count).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_kills_one_member() -> Result<()> {
    soak(1, &[Victim::All]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_kills_three_members() -> Result<()> {
    soak(3, &[Victim::Leader, Victim::Follower, Victim::All]).await
}

async fn soak(size: usize, victims: &[Victim]) -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let end = Instant::now() + soak::duration() / 2;
        let results = kill_repeatedly(engine, size, victims, |_| Instant::now() > end).await?;
        soak::report(&format!(
            "{engine:?}: {} kills, {} writes acknowledged and found, {} without an answer, {} revisions witnessed",
            results.kills, results.acknowledged, results.unknown, results.responses
        ));
    }
    Ok(())
}
