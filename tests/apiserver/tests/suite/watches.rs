//! Watches: no event is lost, duplicated or out of order.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map, version};
use metastore_apiserver_tests::{
    Address, ApiError, Change, Client, Fixture, Setup, check, create_config_maps, for_each,
};
use serde_json::json;

const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes 2 000 changes: 800 created, 800 changed, 400 deleted. Returns their versions, in order.
async fn two_thousand_changes(api: &Client) -> Result<Vec<u64>> {
    let mut versions = create_config_maps(api, 800, "first").await?;
    versions.extend(
        for_each(0..800, 32, async |number| {
            let path = format!("{CONFIG_MAPS}/c{number:04}");
            let patch = json!({"data": {"datum": format!("second {number}")}});
            version(&api.patch(&path, "merge", &patch).await?)
        })
        .await?,
    );
    for_each(0..400, 32, async |number| {
        let path = format!("{CONFIG_MAPS}/c{number:04}");
        api.delete(&path).await.map(drop)
    })
    .await?;
    versions.sort_unstable();
    Ok(versions)
}

/// Returns the versions of changes, which must be unique and in order.
fn versions_in_order(changes: &[Change]) -> Result<Vec<u64>> {
    let versions = changes
        .iter()
        .map(Change::version)
        .collect::<Result<Vec<_>>>()?;
    ensure!(
        versions.is_sorted_by(|left, right| left < right),
        "out of order or doubled: {versions:?}"
    );
    Ok(versions)
}

fn check_changes(changes: &[Change], expected: &[u64]) -> Result<()> {
    let versions = versions_in_order(changes)?;
    ensure!(
        versions[..1600] == *expected,
        "the first 1600 changes are not those that were written"
    );
    for (index, (kind, datum)) in [("ADDED", "first"), ("MODIFIED", "second")]
        .into_iter()
        .enumerate()
    {
        let part = &changes[index * 800..(index + 1) * 800];
        ensure!(
            part.iter().all(|change| change.kind == kind
                && change.object["data"]["datum"]
                    .as_str()
                    .is_some_and(|text| text.starts_with(datum))),
            "{kind} changes"
        );
    }
    // A deleted object comes with its last content: the store sends the previous value.
    ensure!(
        changes[1600..].iter().all(|change| change.kind == "DELETED"
            && change.object["data"]["datum"]
                .as_str()
                .is_some_and(|text| text.starts_with("second"))),
        "DELETED changes"
    );
    Ok(())
}

/// Returns the next `count` changes after version `from`. An apiserver ends the watch of a slow reader, which happens
/// occasionally on a busy machine. Like every informer, the test then continues from the last version.
async fn follow(address: Address, mut from: u64, count: usize) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    loop {
        let path = format!("{CONFIG_MAPS}?watch=true&resourceVersion={from}");
        let mut stream = address.client().await?.watch(&path).await?;
        while let Some(change) = stream.next(EVENT_TIMEOUT).await? {
            ensure!(change.kind != "ERROR", "{change:?}");
            from = change.version()?;
            changes.push(change);
            if changes.len() == count {
                return Ok(changes);
            }
        }
    }
}

async fn nothing_is_lost(fixture: &Fixture) -> Result<()> {
    let api = &fixture.api;
    let from = version(&api.get(CONFIG_MAPS).await?)?;
    let follower = || tokio::spawn(follow(fixture.apiserver.address(), from, 2_000));
    let mut followers = vec![follower(), follower(), follower()];
    let no_events =
        format!("{CONFIG_MAPS}?watch=true&resourceVersion={from}&labelSelector=lab%3Dnone");
    let mut filtered = fixture.apiserver.client().await?.watch(&no_events).await?;
    let versions = two_thousand_changes(api).await?;
    // This watch begins at the same version after all changes.
    followers.push(follower());
    for follower in followers {
        check_changes(&follower.await??, &versions)?;
    }
    let event = filtered.next(Duration::from_secs(1)).await;
    ensure!(
        !matches!(event, Ok(Some(_))),
        "a selector let something through: {event:?}"
    );
    Ok(())
}

#[test]
fn two_thousand_changes_from_a_lists_version() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        nothing_is_lost(fixture).await
    })
}

#[test]
fn two_thousand_changes_straight_from_the_store() -> Result<()> {
    let setup = Setup::single().flags(&["--watch-cache=false"]);
    check(&setup, async |fixture| nothing_is_lost(fixture).await)
}

#[test]
fn two_thousand_changes_from_a_follower() -> Result<()> {
    check(&Setup::three(), async |fixture| {
        nothing_is_lost(fixture).await
    })
}

async fn check_initial_list(fixture: &Fixture) -> Result<()> {
    let api = &fixture.api;
    create_config_maps(api, 1_500, "first").await?;
    // The initial events are a consistent list, so they must contain the writes of this client.
    let newest = version(&api.create(CONFIG_MAPS, &config_map("newest", "x")).await?)?;
    let mut stream = api
        .watch(&format!(
            "{CONFIG_MAPS}?watch=true&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"
        ))
        .await?;
    let mut names = Vec::new();
    let end = loop {
        let change = stream
            .next(EVENT_TIMEOUT)
            .await?
            .context("the watch ended")?;
        if change.ends_initial_events() {
            break change.version()?;
        }
        ensure!(change.kind == "ADDED", "{change:?}");
        names.push(change.name().to_owned());
    };
    names.sort();
    names.dedup();
    ensure!(names.len() == 1_501, "{} objects", names.len());
    ensure!(end >= newest, "the list of {end} is older than {newest}");
    let after = version(&api.create(CONFIG_MAPS, &config_map("after", "x")).await?)?;
    let change = stream.changes(1, EVENT_TIMEOUT).await?.remove(0);
    ensure!(
        change.kind == "ADDED" && change.version()? == after,
        "{change:?}"
    );
    Ok(())
}

#[test]
fn a_watch_that_begins_with_a_list() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        check_initial_list(fixture).await
    })
}

#[test]
fn a_watch_that_begins_with_a_list_of_the_store() -> Result<()> {
    let setup = Setup::single().flags(&["--watch-cache=false"]);
    check(&setup, async |fixture| check_initial_list(fixture).await)
}

#[test]
fn a_hundred_watches_of_one_apiserver() -> Result<()> {
    let setup = Setup::single().flags(&["--watch-cache=false"]);
    check(&setup, async |fixture| {
        // Without a cache, the apiserver opens a watch in the store for each of them, on few streams.
        let from = version(&fixture.api.get(CONFIG_MAPS).await?)?;
        let path = format!("{CONFIG_MAPS}?watch=true&resourceVersion={from}");
        let mut watches = Vec::new();
        for _ in 0..5 {
            let client = fixture.apiserver.client().await?;
            for _ in 0..20 {
                watches.push(client.watch(&path).await?);
            }
        }
        let written = create_config_maps(&fixture.api, 100, "x").await?;
        let (first, last) = (written.iter().min(), written.iter().max());
        for stream in &mut watches {
            let changes = stream.changes(100, EVENT_TIMEOUT).await?;
            let versions = versions_in_order(&changes)?;
            ensure!(
                (versions.first(), versions.last()) == (first, last),
                "{versions:?}"
            );
        }
        Ok(())
    })
}

#[test]
fn a_request_for_a_future_version_is_rejected() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let future = version(&fixture.api.get(CONFIG_MAPS).await?)? + 1_000_000;
        let path =
            format!("{CONFIG_MAPS}?resourceVersion={future}&resourceVersionMatch=NotOlderThan");
        let rejection = ApiError::from_result(fixture.api.get(&path).await)?;
        ensure!(rejection.reason() == "Timeout", "{rejection}");
        Ok(())
    })
}
