//! Leases: granting, attaching, renewing, revoking and expiry.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_conformance::build::{
    IntoOp, PutExt, all, delete, get, put, txn, watch, watch_prefix,
};
use metastore_conformance::errors::LEASE_NOT_FOUND;
use metastore_conformance::{
    SHORT_TTL, Session, Setup, check, check_with, expect, fails, labelled, time_limit,
};
use tonic::Code;

async fn keys_of(t: &Session, id: i64) -> Result<Vec<String>> {
    let response = t.lease_time_to_live(id, true).await?;
    let mut keys: Vec<String> = response
        .keys
        .iter()
        .map(|key| key.escape_ascii().to_string())
        .collect();
    keys.sort();
    Ok(keys)
}

#[test]
fn a_lease_has_the_requested_id_and_ttl() -> Result<()> {
    check(async |t| {
        let response = t.lease_grant(60, 7).await?;
        expect(
            "id, ttl, error",
            (response.id, response.ttl, response.error.as_str()),
            (7, 60, ""),
        )?;
        expect("revision", response.header.unwrap_or_default().revision, 1)?;
        t.lease_grant(60, i64::MAX).await?;
        t.lease_grant(60, -7).await?;
        t.lease_grant(60, i64::MIN).await?;
        t.leases().await?;
        Ok(())
    })
}

#[test]
fn the_server_selects_a_positive_id_by_default() -> Result<()> {
    check(async |t| {
        let first = t.lease_grant(60, 0).await?.id;
        let second = t.lease_grant(60, 0).await?.id;
        ensure!(
            first > 0 && second > 0 && first != second,
            "{first} and {second}"
        );
        t.put(put("a", "1").with_lease(first)).await?;
        expect("lease", t.range(get("a")).await?.kvs[0].lease, first)
    })
}

#[test]
fn a_lease_cannot_be_granted_twice() -> Result<()> {
    check(async |t| {
        t.lease_grant(60, 7).await?;
        fails(
            t.lease_grant(10, 7).await,
            (Code::FailedPrecondition, "etcdserver: lease already exists"),
        )?;
        t.lease_revoke(7).await?;
        t.lease_grant(10, 7).await?;
        Ok(())
    })
}

#[test]
fn ttls_have_a_minimum_and_a_maximum() -> Result<()> {
    check(async |t| {
        for (ttl, id) in [(0, 1), (-1, 2), (1, 3), (2, 4), (3, 5), (9_000_000_000, 6)] {
            t.lease_grant(ttl, id).await?;
        }
        let text = "etcdserver: too large lease TTL";
        for ttl in [9_000_000_001, i64::MAX] {
            fails(t.lease_grant(ttl, 100).await, (Code::OutOfRange, text))?;
        }
        Ok(())
    })
}

#[test]
fn the_minimum_ttl_depends_on_the_election_timeout() -> Result<()> {
    let flags = ["--heartbeat-interval=300", "--election-timeout=3000"];
    check_with(&Setup::single().flags(&flags), async |t| {
        expect("ttl", t.lease_grant(1, 7).await?.ttl, 5)
    })
}

#[test]
fn time_to_live_of_a_missing_lease() -> Result<()> {
    check(async |t| {
        for keys in [false, true] {
            let response = t.lease_time_to_live(7, keys).await?;
            expect(
                "ttl, granted",
                (response.ttl, response.granted_ttl),
                (-1, 0),
            )?;
        }
        let response = t.lease_time_to_live(0, true).await?;
        expect("ttl of lease 0", response.ttl, -1)
    })
}

#[test]
fn time_to_live_returns_the_remaining_ttl_and_the_keys() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        for key in ["b", "a", "c"] {
            t.put(put(key, "1").with_lease(7)).await?;
        }
        let response = t.lease_time_to_live(7, false).await?;
        expect("keys without a request for them", response.keys.len(), 0)?;
        let max_age = time_limit(Duration::from_secs(30)).as_secs() as i64;
        ensure!(
            (600 - max_age..=600).contains(&response.ttl),
            "left: {}",
            response.ttl
        );
        expect("granted", response.granted_ttl, 600)?;
        expect(
            "keys",
            keys_of(t, 7).await?,
            ["a", "b", "c"].map(String::from).to_vec(),
        )
    })
}

#[test]
fn a_key_belongs_to_the_lease_of_its_last_put() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.lease_grant(600, 8).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("b", "1").with_lease(7)).await?;
        t.put(put("c", "1").with_lease(7)).await?;
        t.put(put("d", "1").with_lease(7)).await?;
        t.put(put("a", "2").with_lease(8)).await?;
        t.put(put("b", "2")).await?;
        t.delete(delete("c")).await?;
        expect("keys of 7", keys_of(t, 7).await?, vec!["d".to_owned()])?;
        expect("keys of 8", keys_of(t, 8).await?, vec!["a".to_owned()])?;
        t.put(put("c", "again")).await?;
        t.lease_revoke(7).await?;
        let page = t.range(all()).await?;
        expect("only d went with its lease", page.count, 3)
    })
}

#[test]
fn a_lease_can_be_attached_twice_to_the_same_key() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("a", "2").with_lease(7)).await?;
        t.put(put("a", "3").with_ignore_lease()).await?;
        expect("keys", keys_of(t, 7).await?, vec!["a".to_owned()])?;
        t.lease_revoke(7).await?;
        expect("left", t.range(all()).await?.count, 0)
    })
}

#[test]
fn leases_in_transactions_attach_and_detach() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.lease_grant(600, 8).await?;
        t.put(put("x", "1").with_lease(8)).await?;
        let request = txn(
            [],
            [
                put("a", "1").with_lease(7).op(),
                put("b", "1").with_lease(8).op(),
                delete("x").op(),
            ],
            [],
        );
        t.txn(request).await?;
        t.txn(txn(
            [],
            [put("b", "2").with_lease(7).op(), put("a", "2").op()],
            [],
        ))
        .await?;
        expect("keys of 7", keys_of(t, 7).await?, vec!["b".to_owned()])?;
        expect("keys of 8", keys_of(t, 8).await?.len(), 0)
    })
}

#[test]
fn revoking_deletes_the_keys_at_one_revision() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        for key in ["b", "a", "c"] {
            t.put(put(key, "1").with_lease(7)).await?;
        }
        t.put(put("z", "stays")).await?;
        let mut stream = t.watch();
        let mut request = watch("a");
        request.range_end = "\0".into();
        stream.created(request).await?;
        let response = t.lease_revoke(7).await?;
        expect("revision", response.header.unwrap_or_default().revision, 6)?;
        let events = stream.next().await?.events;
        let events: Vec<_> = events.into_iter().map(|event| (0, event)).collect();
        expect(
            "events",
            labelled(&events),
            ["0:delete a@6", "0:delete b@6", "0:delete c@6"]
                .map(String::from)
                .to_vec(),
        )?;
        expect("left", t.range(all()).await?.count, 1)?;
        let response = t.lease_time_to_live(7, true).await?;
        expect("ttl", response.ttl, -1)
    })
}

#[test]
fn revoking_a_lease_without_keys_uses_up_no_revision() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        let response = t.lease_revoke(7).await?;
        expect("revision", response.header.unwrap_or_default().revision, 1)?;
        fails(t.lease_revoke(7).await, LEASE_NOT_FOUND)?;
        fails(t.lease_revoke(0).await, LEASE_NOT_FOUND)?;
        fails(t.put(put("a", "1").with_lease(7)).await, LEASE_NOT_FOUND)
    })
}

#[test]
fn leases_are_listed() -> Result<()> {
    check(async |t| {
        expect("none", t.leases().await?.leases.len(), 0)?;
        for (ttl, id) in [(300, 3), (100, 1), (200, 2)] {
            t.lease_grant(ttl, id).await?;
        }
        expect("three", t.leases().await?.leases.len(), 3)?;
        t.lease_revoke(1).await?;
        expect("two", t.leases().await?.leases.len(), 2)
    })
}

#[test]
fn the_leader_lists_leases_by_expiry() -> Result<()> {
    check_with(&Setup::default().leader(), async |t| {
        for (ttl, id) in [(300, 1), (100, 3), (400, 2), (200, 4)] {
            t.lease_grant(ttl, id).await?;
        }
        t.keep_alive().renew(3).await?;
        let ids: Vec<i64> = t
            .leases()
            .await?
            .leases
            .iter()
            .map(|lease| lease.id)
            .collect();
        expect("order", ids, vec![3, 4, 1, 2])
    })
}

#[test]
fn a_keepalive_restores_the_full_ttl() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.lease_grant(500, 8).await?;
        let mut stream = t.keep_alive();
        for _ in 0..3 {
            expect("ttl of 7", stream.renew(7).await?.ttl, 600)?;
            expect("ttl of 8", stream.renew(8).await?.ttl, 500)?;
        }
        let response = stream.renew(9).await?;
        expect(
            "a lease that is not there",
            (response.id, response.ttl),
            (9, 0),
        )?;
        t.put(put("a", "1")).await?;
        let response = stream.renew(7).await?;
        expect("revision", response.header.unwrap_or_default().revision, 2)?;
        t.lease_revoke(7).await?;
        expect("a revoked one", stream.renew(7).await?.ttl, 0)
    })
}

#[test]
fn an_expired_lease_deletes_its_keys() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 8).await?;
        t.put(put("c", "1").with_lease(8)).await?;
        let start = Instant::now();
        t.lease_grant(SHORT_TTL, 7).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("b", "1").with_lease(7)).await?;
        let mut stream = t.watch();
        let mut request = watch("\0");
        request.range_end = "\0".into();
        request.prev_kv = true;
        request.start_revision = 5;
        stream.created(request).await?;
        let response = stream.next().await?;
        let elapsed = start.elapsed();
        let ttl = Duration::from_secs(SHORT_TTL as u64);
        ensure!(
            (ttl..ttl + time_limit(Duration::from_secs(6))).contains(&elapsed),
            "a lease of {ttl:?} ran out after {elapsed:?}"
        );
        expect("events", response.events.len(), 2)?;
        expect("left", t.range(all()).await?.count, 1)?;
        let response = t.lease_time_to_live(7, true).await?;
        expect("ttl", response.ttl, -1)?;
        fails(t.lease_revoke(7).await, LEASE_NOT_FOUND)
    })
}

#[test]
fn a_renewed_lease_does_not_expire() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.lease_grant(SHORT_TTL, 7).await?;
        t.lease_grant(SHORT_TTL, 8).await?;
        t.put(put("kept", "1").with_lease(7)).await?;
        t.put(put("gone", "1").with_lease(8)).await?;
        let mut watch_stream = t.watch();
        watch_stream.created(watch("gone")).await?;
        let mut stream = t.keep_alive();
        let start = Instant::now();
        let mut expired = None;
        while expired.is_none() {
            ensure!(
                start.elapsed() < Duration::from_secs(60),
                "lease 8 does not run out"
            );
            expect("ttl", stream.renew(7).await?.ttl, SHORT_TTL)?;
            expired = tokio::time::timeout(Duration::from_millis(400), watch_stream.next())
                .await
                .ok();
        }
        expect("left", t.range(all()).await?.count, 1)?;
        // The number of renewals depends on the timing.
        t.remove_keepalives();
        Ok(())
    })
}

#[test]
fn leases_and_their_keys_survive_a_restart() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.lease_grant(600, 7).await?;
        t.lease_grant(700, 8).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("b", "1").with_lease(7)).await?;
        t.put(put("b", "2")).await?;
        t.lease_revoke(8).await?;
        let t = &t.restart().await?;
        t.leases().await?;
        expect("keys", keys_of(t, 7).await?, vec!["a".to_owned()])?;
        let response = t.lease_time_to_live(7, false).await?;
        let max_age = time_limit(Duration::from_secs(30)).as_secs() as i64;
        ensure!(
            (600 - max_age..=600).contains(&response.ttl),
            "left: {}",
            response.ttl
        );
        t.lease_revoke(7).await?;
        expect("left", t.range(all()).await?.count, 1)
    })
}

#[test]
fn many_leases_are_granted_listed_and_revoked() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for id in 1..=200 {
            t.lease_grant(600 + id, id).await?;
            t.put(put(format!("k{id:03}"), "v").with_lease(id)).await?;
        }
        expect("listed", t.leases().await?.leases.len(), 200)?;
        for id in (1..=200).step_by(2) {
            t.lease_revoke(id).await?;
        }
        expect("listed", t.leases().await?.leases.len(), 100)?;
        expect("keys", t.range(all()).await?.count, 100)
    })
}

#[test]
fn a_lease_with_a_thousand_keys_expires_at_one_revision() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.lease_grant(SHORT_TTL, 7).await?;
        let puts = |start: usize| {
            (start..start + 100).map(|number| put(format!("k{number:04}"), "v").with_lease(7).op())
        };
        for start in (0..1000).step_by(100) {
            t.txn(txn([], puts(start), [])).await?;
        }
        let mut stream = t.watch();
        stream.created(watch_prefix("k")).await?;
        let events = stream.events(1000).await?;
        ensure!(
            events
                .iter()
                .all(|(_, event)| event.kv.as_ref().is_some_and(|kv| kv.mod_revision == 12)),
            "several revisions"
        );
        expect("left", t.range(all()).await?.count, 0)
    })
}
