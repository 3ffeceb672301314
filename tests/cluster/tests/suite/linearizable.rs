//! The responses to concurrent clients, while members are killed, must be linearizable for each key.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::{Victim, kill};
use metastore_cluster_tests::verify::urls;
use metastore_cluster_tests::{seeded_random, soak};
use metastore_harness::{Cluster, Engine, Spec, Target};
use metastore_linearizability::{Registers, Shape, check};

const SHAPE: Shape = Shape {
    clients: 6,
    keys: 12,
    max_pause: Duration::from_millis(8),
    request_timeout: Duration::from_secs(3),
    reads_stale_data: false,
};

/// Waits for a number of further responses.
async fn wait_for_responses(registers: &Registers, count: u64) -> Result<()> {
    let target = registers.responses() + count;
    retry("responses", Duration::from_secs(60), async || {
        let responses = registers.responses();
        ensure!(responses >= target, "{responses} of {target}");
        Ok(())
    })
    .await
}

async fn responses_are_linearizable(
    engine: Engine,
    is_done: impl Fn(usize) -> bool,
) -> Result<usize> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(engine), 3)).await?;
    let endpoints = urls(&cluster);
    let (mut kills, mut operations) = (0, 0);
    let mut random = seeded_random();
    // Each kill has its own recording, so that the search remains short.
    loop {
        let members = endpoints
            .iter()
            .map(|url| lazy_clients(url).map(|clients| clients.kv));
        let members = members.collect::<Result<Vec<_>>>()?;
        let registers =
            Registers::start_with(&format!("register{kills}/"), &members, SHAPE, &mut random);
        wait_for_responses(&registers, 250).await?;
        let victim = [
            Victim::Leader,
            Victim::Follower,
            Victim::Leader,
            Victim::All,
        ][kills % 4];
        let killed = kill(&mut cluster, victim).await?;
        if victim != Victim::All {
            wait_for_responses(&registers, 50).await?;
        }
        cluster.start_members(killed).await?;
        wait_for_responses(&registers, 250).await?;
        let responses = check(&registers.finish().await?)?;
        ensure!(responses > 100, "only {responses} operations were answered");
        operations += responses;
        kills += 1;
        if is_done(kills) {
            return Ok(operations);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_are_linearizable_while_members_are_killed() -> Result<()> {
    responses_are_linearizable(Engine::RocksDb, |kills| kills == 4).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_answers_are_linearizable_while_members_are_killed() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let end = Instant::now() + soak::duration() / 2;
        let operations = responses_are_linearizable(engine, |_| Instant::now() > end).await?;
        soak::report(&format!("{engine:?}: {operations} operations"));
    }
    Ok(())
}
