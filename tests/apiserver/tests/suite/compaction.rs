//! The apiserver's compactor: apiservers coordinate with `compact_rev_key`, and older revisions can no longer be read.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map, items, next_page, version};
use metastore_apiserver_tests::{ApiError, ApiServer, Client, Fixture, Setup, check, create_many};
use metastore_harness::requests::{RangeExt, get, watch};
use metastore_harness::retry;
use serde_json::{Value, json};

/// Writes once, then fails until the store has compacted `revision`.
async fn check_compacted(fixture: &Fixture, revision: u64) -> Result<()> {
    touch(&fixture.api).await?;
    let request = get("/registry/health").with_revision(revision as i64);
    match fixture.cluster.clients(0).await?.kv.range(request).await {
        Ok(_) => anyhow::bail!("revision {revision} can still be read"),
        Err(status) => {
            ensure!(
                status.message() == "etcdserver: mvcc: required revision has been compacted",
                "{status:?}"
            );
            Ok(())
        }
    }
}

async fn touch(api: &Client) -> Result<()> {
    let path = format!("{CONFIG_MAPS}/c00");
    let patch =
        json!({"metadata": {"annotations": {"touched": null}}, "data": {"datum": unique_datum()}});
    api.patch(&path, "merge", &patch).await.map(drop)
}

/// Returns a new value for each call.
fn unique_datum() -> String {
    use std::sync::atomic::{AtomicU64, Ordering};
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("touch {}", NEXT.fetch_add(1, Ordering::Relaxed))
}

async fn create_fifty(api: &Client) -> Result<()> {
    let objects = (0..50).map(|number| config_map(&format!("c{number:02}"), "first"));
    create_many(api, CONFIG_MAPS, objects).await.map(drop)
}

/// Checks that an old page has expired, and reads the other objects with the token in the error.
async fn check_expired(api: &Client, first: &Value) -> Result<()> {
    let next = format!("{CONFIG_MAPS}?limit=10&continue={}", next_page(first));
    let rejection = ApiError::from_result(api.get(&next).await)?;
    ensure!(
        rejection.code == 410 && rejection.reason() == "Expired",
        "{rejection}"
    );
    let token = next_page(&rejection.status);
    ensure!(!token.is_empty(), "no token in {rejection}");
    let remaining = api
        .get(&format!("{CONFIG_MAPS}?limit=100&continue={token}"))
        .await?;
    ensure!(
        items(&remaining)?.len() == 40,
        "{} of 40",
        items(&remaining)?.len()
    );
    ensure!(version(&remaining)? > version(first)?, "the rest is of now");
    Ok(())
}

#[test]
fn an_old_page_is_gone() -> Result<()> {
    let setup = Setup::single().flags(&["--watch-cache=false", "--etcd-compaction-interval=3s"]);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        create_fifty(api).await?;
        let first = api.get(&format!("{CONFIG_MAPS}?limit=10")).await?;
        let revision = version(&first)?;
        retry(Duration::from_secs(90), async || {
            check_compacted(fixture, revision).await
        })
        .await?;
        check_expired(api, &first).await?;
        let exact = format!("{CONFIG_MAPS}?resourceVersion={revision}&resourceVersionMatch=Exact");
        let rejection = ApiError::from_result(api.get(&exact).await)?;
        ensure!(rejection.code == 410, "{rejection}");
        let path = format!("{CONFIG_MAPS}?watch=true&resourceVersion={revision}");
        let change = api
            .watch(&path)
            .await?
            .next(Duration::from_secs(30))
            .await?
            .context("the watch ended")?;
        ensure!(
            change.kind == "ERROR" && change.object["code"] == 410,
            "{change:?}"
        );
        Ok(())
    })
}

#[test]
fn an_old_page_is_gone_from_the_cache_too() -> Result<()> {
    let setup = Setup::single().flags(&["--etcd-compaction-interval=3s"]);
    check(&setup, async |fixture| {
        create_fifty(&fixture.api).await?;
        // This apiserver never compacts. It learns of compactions only through its watch on compact_rev_key.
        let mut options = fixture.options();
        options.flags = vec!["--etcd-compaction-interval=1h".to_owned()];
        let second = ApiServer::start(options).await?;
        let second_api = second.client().await?;
        let first = second_api.get(&format!("{CONFIG_MAPS}?limit=10")).await?;
        let revision = version(&first)?;
        retry(Duration::from_secs(90), async || {
            check_compacted(fixture, revision).await
        })
        .await?;
        retry(Duration::from_secs(90), async || {
            check_expired(&second_api, &first).await
        })
        .await
    })
}

#[test]
fn two_apiservers_take_turns() -> Result<()> {
    let setup = Setup::single().flags(&["--etcd-compaction-interval=3s"]);
    check(&setup, async |fixture| {
        create_fifty(&fixture.api).await?;
        let second = ApiServer::start(fixture.options()).await?;
        let clients = fixture.cluster.clients(0).await?;
        let mut responses = clients.open_watches([watch("compact_rev_key")]).await?;
        let (mut last, mut turns) = ((0, 0), 0);
        while turns < 6 {
            touch(&second.client().await?).await?;
            let response = tokio::time::timeout(Duration::from_secs(60), responses.message())
                .await
                .context("no compaction")??
                .context("the watch ended")?;
            for event in response.events {
                let kv = event.kv.unwrap_or_default();
                let revision: i64 = std::str::from_utf8(&kv.value)?.parse()?;
                ensure!(
                    last.0 == 0 || kv.version == last.0 + 1,
                    "{last:?}, then {kv:?}"
                );
                ensure!(
                    revision >= last.1 && revision < kv.mod_revision,
                    "{last:?}, then {kv:?}"
                );
                last = (kv.version, revision);
                turns += 1;
            }
        }
        retry(Duration::from_secs(30), async || {
            check_compacted(fixture, last.1 as u64 - 1).await
        })
        .await?;
        for message in ["compact failed", "failed to parse compact revision"] {
            let lines = fixture.apiserver.log_lines(message);
            ensure!(lines.is_empty(), "{lines:?}");
        }
        Ok(())
    })
}
