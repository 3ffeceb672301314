//! Events, many of which share a lease.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_apiserver_tests::objects::{EVENTS, event, items, version};
use metastore_apiserver_tests::{Fixture, Setup, check, create_many};
use metastore_harness::requests::{prefix_end, range};
use metastore_harness::retry;
use metastore_proto::etcdserverpb::{LeaseLeasesRequest, LeaseTimeToLiveRequest};
use metastore_proto::mvccpb::KeyValue;

async fn stored(fixture: &Fixture, prefix: &str) -> Result<Vec<KeyValue>> {
    let request = range(prefix.to_owned(), prefix_end(prefix));
    let response = fixture.cluster.clients(0).await?.kv.range(request).await?;
    Ok(response.into_inner().kvs)
}

async fn granted_ttl(fixture: &Fixture, id: i64) -> Result<i64> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let mut clients = fixture.cluster.clients(0).await?;
    Ok(clients
        .lease
        .lease_time_to_live(request)
        .await?
        .into_inner()
        .granted_ttl)
}

async fn check_expiry(fixture: &Fixture) -> Result<()> {
    const COUNT: usize = 1_500;
    let api = &fixture.api;
    let from = version(&api.get(EVENTS).await?)?;
    let path = format!("{EVENTS}?watch=true&resourceVersion={from}");
    let mut stream = fixture.apiserver.client().await?.watch(&path).await?;
    create_many(
        api,
        EVENTS,
        (0..COUNT).map(|number| event(&format!("e{number:04}"))),
    )
    .await?;
    let kvs = stored(fixture, "/registry/events/").await?;
    let leases: BTreeSet<i64> = kvs.iter().map(|kv| kv.lease).collect();
    // No more than 1 000 objects share a lease.
    ensure!(
        leases.len() >= 2 && !leases.contains(&0),
        "{} events on the leases {leases:?}",
        kvs.len()
    );
    let newest = kvs.last().map_or(0, |kv| kv.lease);
    let ttl = granted_ttl(fixture, newest).await?;
    ensure!(ttl == 45, "a lease of {ttl} s");

    let changes = stream.changes(2 * COUNT, Duration::from_secs(150)).await?;
    // On a busy machine the first one can expire before the last one is created.
    for kind in ["ADDED", "DELETED"] {
        let count = changes.iter().filter(|change| change.kind == kind).count();
        ensure!(count == COUNT, "{count} of {COUNT} {kind}");
    }
    let list = api.get(EVENTS).await?;
    ensure!(items(&list)?.is_empty(), "{} are left", items(&list)?.len());
    ensure!(
        stored(fixture, "/registry/events/").await?.is_empty(),
        "keys are left"
    );
    let mut clients = fixture.cluster.clients(0).await?;
    let remaining = clients.lease.lease_leases(LeaseLeasesRequest {}).await?;
    let remaining = remaining.into_inner().leases;
    ensure!(
        remaining.iter().all(|lease| !leases.contains(&lease.id)),
        "{remaining:?}"
    );
    Ok(())
}

#[test]
fn events_expire_after_their_ttl() -> Result<()> {
    let setup = Setup::single().flags(&["--event-ttl=45s", "--lease-reuse-duration-seconds=0"]);
    check(&setup, async |fixture| check_expiry(fixture).await)
}

#[test]
fn events_expire_on_three_members() -> Result<()> {
    let setup = Setup::three().flags(&["--event-ttl=45s", "--lease-reuse-duration-seconds=0"]);
    check(&setup, async |fixture| check_expiry(fixture).await)
}

#[test]
fn leases_are_shared_for_the_reuse_duration() -> Result<()> {
    let setup = Setup::single().flags(&["--event-ttl=200s", "--lease-reuse-duration-seconds=4"]);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        let started = Instant::now();
        api.create(EVENTS, &event("first")).await?;
        let lease = stored(fixture, "/registry/events/default/first").await?[0].lease;
        let ttl = granted_ttl(fixture, lease).await?;
        // The TTL and a twentieth of it, but at most the value of the flag.
        ensure!(ttl == 204, "a lease of {ttl} s");
        let mut number = 0;
        retry(Duration::from_secs(60), async || {
            number += 1;
            let name = format!("e{number}");
            api.create(EVENTS, &event(&name)).await?;
            let kvs = stored(fixture, &format!("/registry/events/default/{name}")).await?;
            ensure!(kvs[0].lease != lease, "still the first lease");
            Ok(())
        })
        .await?;
        let elapsed = started.elapsed();
        ensure!(elapsed > Duration::from_secs(3), "only for {elapsed:?}");
        // The apiserver registers itself with a lease that it renews.
        let registrations = stored(fixture, "/registry/masterleases/").await?;
        ensure!(
            registrations.len() == 1 && registrations[0].lease != 0,
            "{registrations:?}"
        );
        Ok(())
    })
}
