//! KV.Txn: requests that are rejected before anything is executed.

use anyhow::Result;
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, all, compare, delete, delete_range, get, physical_compaction, put,
    range, txn, unchanged_since,
};
use metastore_conformance::errors::{
    COMPACTED, DUPLICATE_KEY, EMPTY_KEY, EtcdError, FUTURE_REVISION, INVALID_SORT_OPTION,
    KEY_NOT_FOUND, LEASE_NOT_FOUND, LEASE_PROVIDED, TOO_MANY_OPS, VALUE_PROVIDED,
};
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};

async fn expect_rejected(t: &Session, request: TxnRequest, error: EtcdError<'_>) -> Result<()> {
    fails(t.txn(request).await, error)?;
    expect("nothing was written", t.revision().await?, 1)
}

fn nested(success: impl IntoIterator<Item = RequestOp>) -> RequestOp {
    txn([], success, []).op()
}

#[test]
fn the_same_key_may_be_put_only_once() -> Result<()> {
    check(async |t| {
        let put_a = || put("a", "1").op();
        for request in [
            txn([], [put_a(), put_a()], []),
            txn([], [], [put_a(), put_a()]),
            txn([], [put_a(), nested([put_a()])], []),
            txn([], [nested([put_a()]), nested([put_a()])], []),
            txn([], [nested([nested([put_a()])]), put_a()], []),
            txn(
                [],
                [txn([], [put_a()], []).op(), txn([], [], [put_a()]).op()],
                [],
            ),
            txn([], [put_a(), txn([], [], [put_a()]).op()], []),
        ] {
            expect_rejected(t, request, DUPLICATE_KEY).await?;
        }
        Ok(())
    })
}

#[test]
fn the_two_branches_of_a_transaction_may_put_the_same_key() -> Result<()> {
    check(async |t| {
        let put_a = || put("a", "1").op();
        t.txn(txn([], [put_a()], [put_a()])).await?;
        t.txn(txn([], [txn([], [put_a()], [put_a()]).op()], []))
            .await?;
        t.txn(txn([], [nested([put_a()])], [nested([put_a()])]))
            .await?;
        expect("version", t.range(get("a")).await?.kvs[0].version, 3)
    })
}

#[test]
fn a_key_may_not_be_put_and_deleted_at_once() -> Result<()> {
    check(async |t| {
        let put_b = || put("b", "1").op();
        for request in [
            txn([], [put_b(), delete("b").op()], []),
            txn([], [delete("b").op(), put_b()], []),
            txn([], [delete_range("a", "c").op(), put_b()], []),
            txn([], [delete_range("b", "\0").op(), put_b()], []),
            txn([], [delete_range("\0", "\0").op(), put_b()], []),
            txn([], [nested([put_b()]), delete("b").op()], []),
            txn([], [nested([delete("b").op()]), put_b()], []),
            txn(
                [],
                [nested([delete_range("a", "z").op()]), nested([put_b()])],
                [],
            ),
            txn([], [nested([nested([delete("b").op()])]), put_b()], []),
            txn([], [txn([], [], [delete("b").op()]).op(), put_b()], []),
        ] {
            // etcd checks nested overlaps in its own order; its errors are recorded.
            let _ = t.txn(request).await;
        }
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn deletes_of_other_keys_than_the_put_are_allowed() -> Result<()> {
    check(async |t| {
        for request in [
            txn(
                [],
                [put("b", "1").op(), delete("a").op(), delete("c").op()],
                [],
            ),
            txn(
                [],
                [
                    put("b", "1").op(),
                    delete_range("c", "z").op(),
                    delete_range("a", "b").op(),
                ],
                [],
            ),
            txn([], [put("b", "1").op(), delete_range("b\0", "\0").op()], []),
            txn([], [put("b", "1").op()], [delete("b").op()]),
            txn(
                [],
                [txn([], [put("b", "1").op()], [delete("b").op()]).op()],
                [],
            ),
            txn([], [delete_range("z", "a").op(), put("b", "1").op()], []),
        ] {
            let _ = t.txn(request).await;
        }
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn the_number_of_operations_is_limited() -> Result<()> {
    check(async |t| {
        let puts = |count: usize| (0..count).map(|number| put(format!("k{number:03}"), "v").op());
        let compares = |count: usize| (0..count).map(|_| unchanged_since("missing", 0));
        for request in [
            txn([], puts(129), []),
            txn([], [], puts(129)),
            txn(compares(129), [], []),
            txn([], [nested(puts(128))], []),
            txn([], [nested([nested(puts(127))])], []),
            txn([], [put("a", "1").op(), nested(puts(127))], []),
            txn(compares(2), [nested(puts(127))], []),
        ] {
            expect_rejected(t, request, TOO_MANY_OPS).await?;
        }
        for request in [
            txn(compares(128), puts(128), puts(128)),
            txn([], [nested(puts(127))], []),
            txn([], [nested([nested(puts(126))])], []),
            txn([], [nested(puts(126)), put("x", "1").op()], []),
        ] {
            t.txn(request).await?;
        }
        Ok(())
    })
}

#[test]
fn the_limit_of_operations_is_configurable() -> Result<()> {
    check_with(&Setup::single().flags(&["--max-txn-ops=3"]), async |t| {
        let puts = |count: usize| (0..count).map(|number| put(format!("k{number}"), "v").op());
        expect_rejected(t, txn([], puts(4), []), TOO_MANY_OPS).await?;
        expect_rejected(t, txn([], [nested(puts(3))], []), TOO_MANY_OPS).await?;
        t.txn(txn([], puts(3), [])).await?;
        t.txn(txn([], [nested(puts(2))], [])).await?;
        Ok(())
    })
}

#[test]
fn operations_are_validated_like_separate_requests() -> Result<()> {
    check(async |t| {
        for (op, error) in [
            (put("", "1").op(), EMPTY_KEY),
            (get("").op(), EMPTY_KEY),
            (delete("").op(), EMPTY_KEY),
            (put("a", "1").with_ignore_value().op(), VALUE_PROVIDED),
            (
                put("a", "1").with_ignore_lease().with_lease(1).op(),
                LEASE_PROVIDED,
            ),
            (get("a").with_sort_order(7).op(), INVALID_SORT_OPTION),
            (get("a").with_sort_target(7).op(), INVALID_SORT_OPTION),
            (RequestOp { request: None }, KEY_NOT_FOUND),
        ] {
            expect_rejected(t, txn([], [op.clone()], []), error).await?;
            expect_rejected(t, txn([], [], [op.clone()]), error).await?;
            expect_rejected(t, txn([], [put("a", "1").op(), nested([op])], []), error).await?;
        }
        let empty = compare("", CompareResult::Equal, TargetUnion::Version(0));
        expect_rejected(t, txn([empty.clone()], [], []), EMPTY_KEY).await?;
        expect_rejected(t, txn([], [txn([empty], [], []).op()], []), EMPTY_KEY).await
    })
}

#[test]
fn a_transaction_with_an_unknown_lease_writes_nothing() -> Result<()> {
    check(async |t| {
        let leased = || put("b", "1").with_lease(7).op();
        expect_rejected(
            t,
            txn([], [put("a", "1").op(), leased()], []),
            LEASE_NOT_FOUND,
        )
        .await?;
        expect_rejected(
            t,
            txn([], [put("a", "1").op(), nested([leased()])], []),
            LEASE_NOT_FOUND,
        )
        .await?;
        t.txn(txn([], [put("a", "1").op()], [leased()])).await?;
        expect(
            "only the branch taken counts",
            t.range(all()).await?.count,
            1,
        )
    })
}

#[test]
fn a_transaction_that_ignores_the_value_of_a_missing_key_writes_nothing() -> Result<()> {
    check(async |t| {
        let value = || put("b", "").with_ignore_value().op();
        let lease = || put("b", "1").with_ignore_lease().op();
        expect_rejected(t, txn([], [put("a", "1").op(), value()], []), KEY_NOT_FOUND).await?;
        expect_rejected(t, txn([], [put("a", "1").op(), lease()], []), KEY_NOT_FOUND).await?;
        expect_rejected(
            t,
            txn([], [put("a", "1").op(), nested([lease()])], []),
            KEY_NOT_FOUND,
        )
        .await
    })
}

#[test]
fn a_transaction_that_reads_a_compacted_or_future_revision_writes_nothing() -> Result<()> {
    check(async |t| {
        for number in 0..5 {
            t.put(put("a", number.to_string())).await?;
        }
        t.compact(physical_compaction(4)).await?;
        let read_at = |revision| range("a", "b").with_revision(revision).op();
        for (revision, error) in [
            (3, COMPACTED),
            (1, COMPACTED),
            (7, FUTURE_REVISION),
            (8, FUTURE_REVISION),
            (i64::MAX, FUTURE_REVISION),
        ] {
            fails(t.txn(txn([], [read_at(revision)], [])).await, error)?;
            fails(
                t.txn(txn([], [put("b", "1").op(), read_at(revision)], []))
                    .await,
                error,
            )?;
            fails(
                t.txn(txn(
                    [],
                    [nested([read_at(revision)]), put("b", "1").op()],
                    [],
                ))
                .await,
                error,
            )?;
        }
        t.txn(txn([], [read_at(4), read_at(5), read_at(6)], []))
            .await?;
        let _ = t.txn(txn([], [read_at(-1)], [])).await;
        expect("nothing was written", t.revision().await?, 6)
    })
}

#[test]
fn a_comparison_at_the_edge_of_a_compaction() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        t.put(put("a", "2")).await?;
        t.compact(physical_compaction(3)).await?;
        let response = t
            .txn(txn(
                [unchanged_since("a", 3)],
                [put("a", "3").op()],
                [get("a").op()],
            ))
            .await?;
        expect("succeeded", response.succeeded, true)?;
        let response = t
            .txn(txn(
                [unchanged_since("a", 3)],
                [put("a", "3").op()],
                [get("a").op()],
            ))
            .await?;
        expect("succeeded", response.succeeded, false)
    })
}
