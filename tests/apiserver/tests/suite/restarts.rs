//! Members and apiservers are restarted under load: no acknowledged write is lost, and informers continue.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map, items, name, version};
use metastore_apiserver_tests::{Address, ApiError, Fixture, Informer, Setup, check};
use metastore_harness::{Cluster, Member, retry};
use serde_json::json;

const RECOVERY: Duration = Duration::from_secs(120);

/// The responses to one writer.
#[derive(Default)]
struct WriteResults {
    /// The newest acknowledged version of every object.
    acknowledged: BTreeMap<String, u64>,
    writes: usize,
    failures: usize,
}

/// The state that the writers share with the test case.
#[derive(Default)]
struct Work {
    stop: AtomicBool,
    acknowledged: AtomicUsize,
}

impl Work {
    /// Waits until `count` more writes have been acknowledged.
    async fn wait_for_writes(&self, count: usize) -> Result<()> {
        let expected = self.acknowledged.load(Ordering::Relaxed) + count;
        retry(RECOVERY, async || {
            let acknowledged = self.acknowledged.load(Ordering::Relaxed);
            ensure!(
                acknowledged >= expected,
                "{acknowledged} of {expected} writes"
            );
            Ok(())
        })
        .await
    }
}

/// Creates and changes objects one at a time until it is stopped. Continues after failures.
async fn write(address: &Address, prefix: &str, work: &Work) -> WriteResults {
    let mut written = WriteResults::default();
    let mut client = None;
    let mut number = 0;
    while !work.stop.load(Ordering::Relaxed) {
        number += 1;
        let name = format!("{prefix}{:02}", number % 40);
        let result = async {
            let client = match &client {
                Some(client) => client,
                None => client.insert(address.client().await?),
            };
            let object = config_map(&name, &number.to_string());
            let path = format!("{CONFIG_MAPS}/{name}");
            match client.create(CONFIG_MAPS, &object).await {
                Ok(created) => version(&created),
                Err(error) => match error.downcast_ref::<ApiError>() {
                    Some(rejection) if rejection.reason() == "AlreadyExists" => {
                        let patch = json!({"data": {"datum": number.to_string()}});
                        version(&client.patch(&path, "merge", &patch).await?)
                    }
                    _ => bail!(error),
                },
            }
        };
        match result.await {
            Ok(version) => {
                written.writes += 1;
                work.acknowledged.fetch_add(1, Ordering::Relaxed);
                written.acknowledged.insert(name, version);
            }
            Err(_) => {
                written.failures += 1;
                client = None;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
    written
}

/// Waits until the apiserver is ready and a write through it succeeds.
async fn wait_until_recovered(fixture: &Fixture, probe: &str) -> Result<()> {
    retry(RECOVERY, async || {
        let api = fixture.apiserver.client().await?;
        let (status, text) = api.text("/readyz").await?;
        ensure!(status == 200, "/readyz: {status} {text}");
        match api.create(CONFIG_MAPS, &config_map(probe, "x")).await {
            Ok(_) => Ok(()),
            Err(error) => match error.downcast_ref::<ApiError>() {
                Some(rejection) if rejection.reason() == "AlreadyExists" => Ok(()),
                _ => Err(error),
            },
        }
    })
    .await
}

/// Runs writers and an informer while `disturb` injects faults, and then compares their states.
async fn nothing_is_lost(
    fixture: &mut Fixture,
    disturb: impl AsyncFnOnce(&mut Fixture, &Work) -> Result<()>,
) -> Result<()> {
    let address = fixture.apiserver.address();
    let informer = Informer::start(address.clone(), CONFIG_MAPS);
    informer.wait(RECOVERY, |state| state.watches > 0).await?;
    let work = Work::default();
    let (first, second, result) = tokio::join!(
        write(&address, "one", &work),
        write(&address, "two", &work),
        async {
            let result = disturb(fixture, &work).await;
            work.stop.store(true, Ordering::Relaxed);
            result
        }
    );
    result?;
    let (writes, failures) = (
        first.writes + second.writes,
        first.failures + second.failures,
    );
    eprintln!("{writes} writes were acknowledged, {failures} were not");
    ensure!(
        first.writes > 20 && second.writes > 20,
        "the writers hardly wrote"
    );
    let api = fixture.apiserver.client().await?;
    let last = version(&api.create(CONFIG_MAPS, &config_map("last", "x")).await?)?;
    let current: BTreeMap<String, u64> = items(&api.get(CONFIG_MAPS).await?)?
        .iter()
        .map(|item| Ok((name(item).to_owned(), version(item)?)))
        .collect::<Result<_>>()?;
    for (name, acknowledged) in first.acknowledged.iter().chain(&second.acknowledged) {
        // A write that was not acknowledged may have followed the last acknowledged one.
        let actual = current.get(name).copied().unwrap_or_default();
        ensure!(
            actual >= *acknowledged,
            "{name}: {actual}, but {acknowledged} was acknowledged"
        );
    }
    let state = informer
        .wait(RECOVERY, |state| state.objects.get("last") == Some(&last))
        .await?;
    ensure!(state.objects == current, "the informer has another state");
    eprintln!(
        "the informer saw {} changes with {} lists and {} watches",
        state.changes.len(),
        state.lists,
        state.watches
    );
    Ok(())
}

#[test]
fn a_member_is_killed_and_restarted() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        nothing_is_lost(fixture, async |fixture, work| {
            for round in 0..3 {
                work.wait_for_writes(60).await?;
                fixture.cluster.member(0).kill()?;
                fixture.cluster.member(0).start().await?;
                wait_until_recovered(fixture, &format!("kill{round}")).await?;
            }
            fixture.cluster.member(0).stop().await?;
            fixture.cluster.member(0).start().await?;
            wait_until_recovered(fixture, "stop").await
        })
        .await
    })
}

#[test]
fn a_member_is_restarted_under_an_apiserver_without_a_cache() -> Result<()> {
    let setup = Setup::single().flags(&["--watch-cache=false"]);
    check(&setup, async |fixture| {
        nothing_is_lost(fixture, async |fixture, work| {
            work.wait_for_writes(60).await?;
            fixture.cluster.member(0).kill()?;
            fixture.cluster.member(0).start().await?;
            wait_until_recovered(fixture, "kill").await
        })
        .await
    })
}

#[test]
fn the_leader_of_three_is_killed() -> Result<()> {
    check(&Setup::three(), async |fixture| {
        nothing_is_lost(fixture, async |fixture, work| {
            for round in 0..3 {
                work.wait_for_writes(60).await?;
                let leader = running_leader(&mut fixture.cluster).await?;
                fixture.cluster.member(leader).kill()?;
                wait_until_recovered(fixture, &format!("kill{round}")).await?;
                fixture.cluster.member(leader).start().await?;
            }
            Ok(())
        })
        .await
    })
}

async fn running_leader(cluster: &mut Cluster) -> Result<usize> {
    retry(RECOVERY, async || cluster.leader().await).await
}

#[test]
fn three_members_are_restarted_one_after_another() -> Result<()> {
    check(&Setup::three(), async |fixture| {
        nothing_is_lost(fixture, async |fixture, work| {
            for index in 0..3 {
                work.wait_for_writes(60).await?;
                let member: &mut Member = fixture.cluster.member(index);
                member.stop().await?;
                member.start().await?;
                wait_until_recovered(fixture, &format!("restart{index}")).await?;
            }
            Ok(())
        })
        .await
    })
}

#[test]
fn the_apiserver_is_restarted() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        nothing_is_lost(fixture, async |fixture, work| {
            work.wait_for_writes(60).await?;
            fixture.apiserver.process()?.kill()?;
            fixture.apiserver.launch()?;
            fixture.apiserver.ready().await?;
            wait_until_recovered(fixture, "again").await
        })
        .await
    })
}
