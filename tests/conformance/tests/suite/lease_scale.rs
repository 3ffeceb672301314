//! Many leases at once.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use metastore_conformance::build::{IntoOp, PutExt, all, put, txn, watch_prefix};
use metastore_conformance::{Session, Setup, check_with, expect};

const AT_ONCE: usize = 256;
const MANY: i64 = 100_000;
/// Enough to grant the leases and to attach their keys on a busy machine.
const TTL: Duration = Duration::from_secs(60);

async fn grant(t: &Session, ids: impl Iterator<Item = i64>, ttl: i64) -> Result<()> {
    let unrecorded = &t.unrecorded();
    let grants = futures::stream::iter(ids).map(|id| async move {
        let response = unrecorded.lease_grant(ttl, id).await?;
        ensure!(response.id == id && response.ttl == ttl, "{response:?}");
        Ok(())
    });
    grants
        .buffer_unordered(AT_ONCE)
        .try_for_each(|()| std::future::ready(Ok(())))
        .await
}

async fn lease_count(t: &Session) -> Result<usize> {
    Ok(t.unrecorded().leases().await?.leases.len())
}

#[test]
#[ignore = "fills the processor for a long time; make soak runs it"]
fn a_hundred_thousand_leases_exist_at_the_same_time() -> Result<()> {
    let setup = Setup::single().with_timeout(Duration::from_secs(500));
    check_with(&setup, async |t| {
        grant(t, 1..=MANY, 100_000).await?;
        expect("listed", lease_count(t).await?, MANY as usize)?;
        for id in (1..=MANY).step_by(10_000) {
            t.put(put(format!("k{id:06}"), "v").with_lease(id)).await?;
        }
        let mut renewals = t.keep_alive();
        for id in (1..=MANY).step_by(10_000) {
            expect("renewed", renewals.renew(id).await?.ttl, 100_000)?;
            expect("keys", t.lease_time_to_live(id, true).await?.keys.len(), 1)?;
        }
        t.lease_revoke(10_001).await?;
        t.cluster().await.member(0).kill()?;
        t.cluster().await.member(0).start().await?;
        let t = &t.reconnect().await?;
        expect("after a restart", lease_count(t).await?, MANY as usize - 1)?;
        expect(
            "keys",
            t.lease_time_to_live(20_001, true).await?.keys.len(),
            1,
        )?;
        t.lease_revoke(20_001).await?;
        expect("left", t.range(all()).await?.count, 8)
    })
}

#[test]
fn two_thousand_leases_expire_at_the_same_time() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let unrecorded = &t.unrecorded();
        let start = Instant::now();
        grant(t, 1..=2000, TTL.as_secs() as i64).await?;
        for start_id in (1..=2000).step_by(100) {
            let puts = (start_id..start_id + 100)
                .map(|id| put(format!("k{id:04}"), "v").with_lease(id).op());
            unrecorded.txn(txn([], puts, [])).await?;
        }
        let grant_duration = start.elapsed();
        ensure!(
            grant_duration < TTL,
            "granting and attaching took {grant_duration:?}, longer than the leases live"
        );
        let mut stream = unrecorded.watch();
        stream.created(watch_prefix("k")).await?;
        // The timeout of a response is not longer than the TTL.
        tokio::time::sleep(TTL / 2).await;
        let mut keys = Vec::new();
        while keys.len() < 2000 {
            for event in stream.next_unrecorded().await?.events {
                keys.extend(event.kv.map(|kv| kv.key));
            }
        }
        let elapsed = start.elapsed();
        ensure!(elapsed >= TTL, "gone after {elapsed:?}");
        keys.sort_unstable();
        keys.dedup();
        expect("each key once", keys.len(), 2000)?;
        let page = unrecorded.range(all()).await?;
        t.record(
            "revision after one deletion for each lease",
            page.header.unwrap_or_default().revision.to_string(),
        );
        expect("left", page.count, 0)
    })
}
