//! The store is recovered from a member that was behind, while the apiserver keeps running.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map, items, name};
use metastore_apiserver_tests::{ApiError, Fixture, Informer, Setup, check};
use metastore_harness::requests::get;
use metastore_harness::{Target, retry};

const WAIT: Duration = Duration::from_secs(120);

/// Creates ten objects, and returns their names.
async fn create(fixture: &Fixture, prefix: &str) -> Result<Vec<String>> {
    let names: Vec<_> = (0..10).map(|number| format!("{prefix}{number}")).collect();
    let exists = |error: &ApiError| error.reason() == "AlreadyExists";
    for name in &names {
        retry(WAIT, async || {
            match fixture
                .api
                .create(CONFIG_MAPS, &config_map(name, "x"))
                .await
            {
                Err(error) if !error.downcast_ref().is_some_and(exists) => Err(error),
                _ => Ok(()),
            }
        })
        .await?;
    }
    Ok(names)
}

#[test]
fn lists_and_informers_are_correct_after_force_new_cluster() -> Result<()> {
    check(&Setup::three(), async |fixture: &mut Fixture| {
        let informer = Informer::start(fixture.apiserver.address(), CONFIG_MAPS);
        let mut expected = create(fixture, "kept").await?;
        // The read waits until this member has the objects.
        fixture.cluster.clients(0).await?.kv.range(get("x")).await?;
        fixture.cluster.member(0).stop().await?;
        create(fixture, "lost").await?;
        informer
            .wait(WAIT, |state| state.objects.len() == 20)
            .await?;
        for index in [1, 2] {
            fixture.cluster.member(index).kill()?;
        }
        let survivor = fixture.cluster.member(0);
        survivor.add_flag("--force-new-cluster");
        survivor.start().await?;
        expected.extend(create(fixture, "new").await?);

        // A list may fail while the cache is rebuilt. The first one that succeeds counts.
        let list = retry(WAIT, async || fixture.api.get(CONFIG_MAPS).await).await?;
        let listed: Vec<_> = items(&list)?.iter().map(name).collect();
        if fixture.cluster.target() == Target::Etcd {
            ensure!(
                listed.contains(&"lost0"),
                "the cache is not outdated: {listed:?}"
            );
            return Ok(());
        }
        ensure!(listed == expected, "{listed:?}");
        informer
            .wait(WAIT, |state| state.objects.keys().eq(&expected))
            .await?;
        Ok(())
    })
}
