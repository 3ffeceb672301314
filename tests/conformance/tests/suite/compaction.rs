//! KV.Compact: rejected requests, removed and retained revisions, and hashes.

use anyhow::Result;
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, all, compaction, delete, get, physical_compaction, put, txn,
};
use metastore_conformance::errors::{COMPACTED, FUTURE_REVISION};
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_harness::eventually;

use crate::metrics::page::Page;

async fn history(t: &Session) -> Result<()> {
    for round in 0..3 {
        for key in ["a", "b", "c"] {
            t.put(put(key, round.to_string())).await?;
        }
    }
    t.delete(delete("b")).await?;
    t.put(put("d", "x")).await?;
    Ok(())
}

#[test]
fn compacting_returns_the_current_revision() -> Result<()> {
    check(async |t| {
        history(t).await?;
        for request in [compaction(5), physical_compaction(8)] {
            let header = t.compact(request).await?.header.unwrap_or_default();
            expect("revision", header.revision, 12)?;
        }
        expect("no revision was used up", t.revision().await?, 12)
    })
}

#[test]
fn compacting_twice_or_into_the_future_is_rejected() -> Result<()> {
    check(async |t| {
        fails(t.compact(compaction(2)).await, FUTURE_REVISION)?;
        history(t).await?;
        t.compact(compaction(6)).await?;
        for revision in [6, 5, 1, 0, -1, i64::MIN] {
            fails(t.compact(compaction(revision)).await, COMPACTED)?;
            fails(t.compact(physical_compaction(revision)).await, COMPACTED)?;
        }
        for revision in [13, i64::MAX] {
            fails(t.compact(compaction(revision)).await, FUTURE_REVISION)?;
        }
        t.compact(compaction(12)).await?;
        Ok(())
    })
}

#[test]
fn compacting_an_empty_store_at_zero_or_one() -> Result<()> {
    check(async |t| {
        for revision in [-1, 0, 1, 1, 2] {
            // etcd defines the results; the transcripts must be equal.
            let _ = t.compact(compaction(revision)).await;
        }
        Ok(())
    })
}

#[test]
fn reads_are_rejected_only_below_the_compacted_revision() -> Result<()> {
    check(async |t| {
        history(t).await?;
        t.compact(physical_compaction(7)).await?;
        for revision in 1..7 {
            fails(t.range(all().with_revision(revision)).await, COMPACTED)?;
            let count = get("a").with_revision(revision).with_count_only();
            fails(t.range(count).await, COMPACTED)?;
        }
        for revision in 7..=12 {
            t.range(all().with_revision(revision)).await?;
        }
        Ok(())
    })
}

#[test]
fn a_compaction_retains_only_the_newest_value_of_each_existing_key() -> Result<()> {
    check(async |t| {
        history(t).await?;
        t.compact(physical_compaction(12)).await?;
        let page = t.range(all()).await?;
        expect("keys", page.count, 3)?;
        let key_a = t.range(get("a")).await?.kvs.remove(0);
        expect(
            "create, mod, version",
            (key_a.create_revision, key_a.mod_revision, key_a.version),
            (2, 8, 3),
        )?;
        t.put(put("b", "again")).await?;
        let key_b = t.range(get("b")).await?.kvs.remove(0);
        expect(
            "create, version",
            (key_b.create_revision, key_b.version),
            (13, 1),
        )
    })
}

#[test]
fn hash_kv_of_every_revision_before_and_after_compactions() -> Result<()> {
    check(async |t| {
        t.hash_kv(0).await?;
        t.hash_kv(1).await?;
        history(t).await?;
        for revision in 0..=12 {
            t.hash_kv(revision).await?;
        }
        for compacted in [4, 9, 11, 12] {
            t.compact(physical_compaction(compacted)).await?;
            for revision in compacted..=12 {
                t.hash_kv(revision).await?;
            }
            // Not the previous compaction: etcd stores the hashes of its last ten compactions and returns them.
            fails(t.hash_kv(2).await, COMPACTED)?;
        }
        fails(t.hash_kv(13).await, FUTURE_REVISION)?;
        Ok(())
    })
}

#[test]
fn hash_kv_is_available_at_the_last_ten_compactions() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for number in 0..14 {
            t.put(put(format!("k{}", number % 4), "value")).await?;
        }
        for compacted in 3..=14 {
            t.compact(physical_compaction(compacted)).await?;
        }
        let mut revisions = Vec::new();
        for revision in 1..=15 {
            let response = t.hash_kv(revision).await;
            revisions.extend(response.is_ok().then_some(revision));
        }
        expect("revisions", revisions, (5..=15).collect())
    })
}

#[test]
fn hash_kv_of_a_negative_revision_is_that_of_an_empty_store() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let negative = [-1, -2, -13, i64::MIN + 1, i64::MIN];
        for revision in negative {
            t.hash_kv(revision).await?;
        }
        history(t).await?;
        for revision in negative {
            let response = t.hash_kv(revision).await?;
            expect("hash revision", response.hash_revision, revision)?;
        }
        t.compact(physical_compaction(6)).await?;
        for revision in negative {
            let response = t.hash_kv(revision).await?;
            expect("compact revision", response.compact_revision, 6)?;
        }
        Ok(())
    })
}

async fn finished_compactions(t: &Session) -> Result<f64> {
    let metric = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
    Ok(Page::get(t).await?.value(metric, ""))
}

/// The compaction takes seconds, because it pauses after each revision.
#[test]
fn hash_kv_is_the_same_during_and_after_a_compaction() -> Result<()> {
    let flags = [
        "--compaction-batch-limit=1",
        "--compaction-sleep-interval=50ms",
    ];
    check_with(&Setup::default().flags(&flags), async |t| {
        for round in 0..40 {
            for key in ["a", "b", "c"] {
                t.put(put(key, round.to_string())).await?;
            }
            if round % 7 == 3 {
                t.delete(delete("b")).await?;
            }
        }
        let revision = t.revision().await?;
        // Not at the newest revision, where etcd would return the stored hash of the finished compaction.
        for (compacted, before) in [(50, 0.0), (90, 1.0), (revision - 1, 2.0)] {
            t.compact(compaction(compacted)).await?;
            let during = t.hash_kv(revision).await?;
            expect("compactions done", finished_compactions(t).await?, before)?;
            eventually("the compaction should end", async || {
                Ok(finished_compactions(t).await? > before)
            })
            .await?;
            let after = t.hash_kv(revision).await?;
            expect("hash", after.hash, during.hash)?;
            expect("compact revision", during.compact_revision, compacted)?;
        }
        Ok(())
    })
}

#[test]
fn hash_kv_covers_leases_and_long_values() -> Result<()> {
    check(async |t| {
        t.lease_grant(1000, 7).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        t.put(put("b", vec![b'x'; 100_000])).await?;
        t.put(put("c", "")).await?;
        t.put(put(&b"\0\xff"[..], &b"\0"[..])).await?;
        t.txn(txn(
            [],
            [put("d", "1").op(), put("e", "2").op(), delete("a").op()],
            [],
        ))
        .await?;
        t.txn(txn(
            [],
            [put("f", "1").op(), txn([], [put("g", "2").op()], []).op()],
            [],
        ))
        .await?;
        for revision in 0..=7 {
            t.hash_kv(revision).await?;
        }
        t.compact(physical_compaction(6)).await?;
        t.hash_kv(0).await?;
        t.hash_kv(6).await?;
        Ok(())
    })
}

#[test]
fn a_deleted_key_is_removed_by_a_compaction_after_its_deletion() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.delete(delete("a")).await?;
        t.put(put("b", "1")).await?;
        t.compact(physical_compaction(3)).await?;
        expect(
            "at its deletion",
            t.range(get("a").with_revision(3)).await?.count,
            0,
        )?;
        t.hash_kv(3).await?;
        t.put(put("a", "2")).await?;
        t.compact(physical_compaction(4)).await?;
        t.hash_kv(0).await?;
        expect("version", t.range(get("a")).await?.kvs[0].version, 1)
    })
}
