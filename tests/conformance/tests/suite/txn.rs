//! KV.Txn: comparisons, branches, nesting, and the visibility of writes within a transaction.

use anyhow::Result;
use metastore_conformance::build::{
    DeleteExt, IntoOp, PutExt, RangeExt, WatchExt, all, compare, delete, delete_range, get,
    physical_compaction, put, range, txn, unchanged_since, watch,
};
use metastore_conformance::{Session, check, expect};
use metastore_proto::etcdserverpb::Compare;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::response_op::Response;

const RESULTS: [CompareResult; 4] = [
    CompareResult::Equal,
    CompareResult::Greater,
    CompareResult::Less,
    CompareResult::NotEqual,
];

async fn fill(t: &Session) -> Result<()> {
    t.lease_grant(1000, 7).await?;
    t.put(put("a", "1")).await?;
    t.put(put("b", "1")).await?;
    t.put(put("a", "2").with_lease(7)).await?;
    t.put(put("c", "3")).await?;
    Ok(())
}

#[test]
fn all_comparisons_of_all_targets_near_the_value() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        // a: create 2, mod 4, version 2, value "2", lease 7
        let mut unions = Vec::new();
        for offset in [-1, 0, 1] {
            unions.push(TargetUnion::Version(2 + offset));
            unions.push(TargetUnion::CreateRevision(2 + offset));
            unions.push(TargetUnion::ModRevision(4 + offset));
            unions.push(TargetUnion::Lease(7 + offset));
            unions.push(TargetUnion::Value(((2 + offset).to_string()).into()));
        }
        for union in unions {
            for result in RESULTS {
                for key in ["a", "missing"] {
                    t.txn(txn([compare(key, result, union.clone())], [], []))
                        .await?;
                }
            }
        }
        Ok(())
    })
}

#[test]
fn a_missing_key_compares_as_zero_except_by_value() -> Result<()> {
    check(async |t| {
        for union in [
            TargetUnion::Version(0),
            TargetUnion::CreateRevision(0),
            TargetUnion::ModRevision(0),
            TargetUnion::Lease(0),
        ] {
            let response = t
                .txn(txn([compare("x", CompareResult::Equal, union)], [], []))
                .await?;
            expect("succeeded", response.succeeded, true)?;
        }
        for result in RESULTS {
            for value in ["", "v"] {
                let response = t
                    .txn(txn(
                        [compare("x", result, TargetUnion::Value(value.into()))],
                        [],
                        [],
                    ))
                    .await?;
                expect(
                    "no comparison of a missing value holds",
                    response.succeeded,
                    false,
                )?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_comparison_over_a_range_holds_for_every_key() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        for end in ["b", "c", "d", "\0"] {
            for result in RESULTS {
                for union in [
                    TargetUnion::Version(1),
                    TargetUnion::CreateRevision(3),
                    TargetUnion::ModRevision(4),
                    TargetUnion::Value("1".into()),
                    TargetUnion::Lease(0),
                ] {
                    let compare = Compare {
                        range_end: end.into(),
                        ..compare("a", result, union)
                    };
                    t.txn(txn([compare], [], [])).await?;
                }
            }
        }
        for result in RESULTS {
            for union in [TargetUnion::Version(0), TargetUnion::Value("".into())] {
                let compare = Compare {
                    range_end: "z".into(),
                    ..compare("x", result, union)
                };
                t.txn(txn([compare], [], [])).await?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_comparison_without_its_value_compares_with_zero() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let targets = [
            CompareTarget::Version,
            CompareTarget::Create,
            CompareTarget::Mod,
            CompareTarget::Value,
            CompareTarget::Lease,
        ];
        for target in targets {
            for result in RESULTS {
                for union in [
                    None,
                    Some(TargetUnion::Version(2)),
                    Some(TargetUnion::Value("2".into())),
                ] {
                    for key in ["a", "missing"] {
                        let compare = Compare {
                            result: result.into(),
                            target: target.into(),
                            key: key.into(),
                            target_union: union.clone(),
                            ..Default::default()
                        };
                        t.txn(txn([compare], [], [])).await?;
                    }
                }
            }
        }
        Ok(())
    })
}

#[test]
fn an_unknown_comparison_is_true() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        for (result, target) in [(9, 0), (0, 9), (-1, -1), (9, 3)] {
            for key in ["a", "missing"] {
                let compare = Compare {
                    result,
                    target,
                    key: key.into(),
                    ..Default::default()
                };
                t.txn(txn([compare], [put("s", "1").op()], [put("f", "1").op()]))
                    .await?;
            }
        }
        Ok(())
    })
}

#[test]
fn all_comparisons_must_hold() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let holds = || unchanged_since("a", 4);
        let fails_to_hold = || unchanged_since("a", 5);
        for (compares, expected) in [
            (vec![], true),
            (vec![holds()], true),
            (vec![fails_to_hold()], false),
            (vec![holds(), holds()], true),
            (vec![holds(), fails_to_hold()], false),
            (vec![fails_to_hold(), holds()], false),
        ] {
            let response = t
                .txn(txn(
                    compares,
                    [get("a").op()],
                    [get("b").op(), get("c").op()],
                ))
                .await?;
            expect("succeeded", response.succeeded, expected)?;
            expect(
                "responses",
                response.responses.len(),
                if expected { 1 } else { 2 },
            )?;
        }
        Ok(())
    })
}

#[test]
fn the_writes_of_a_transaction_share_one_revision() -> Result<()> {
    check(async |t| {
        let request = txn(
            [],
            [put("a", "1").op(), put("b", "1").op(), delete("x").op()],
            [],
        );
        let response = t.txn(request).await?;
        expect("revision", response.header.unwrap_or_default().revision, 2)?;
        let page = t.range(all()).await?;
        expect(
            "same revision",
            page.kvs.iter().all(|kv| kv.mod_revision == 2),
            true,
        )?;
        t.txn(txn([], [put("c", "1").op()], [])).await?;
        expect("next", t.revision().await?, 3)
    })
}

#[test]
fn a_transaction_that_changes_nothing_uses_up_no_revision() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        for request in [
            txn([], [], []),
            txn([], [get("a").op()], []),
            txn([], [delete("x").op()], []),
            txn([unchanged_since("a", 9)], [put("a", "2").op()], []),
            txn([], [txn([], [], []).op()], []),
            txn(
                [],
                [
                    get("a").op(),
                    delete_range("x", "z").op(),
                    txn([], [get("b").op()], []).op(),
                ],
                [],
            ),
        ] {
            expect(
                "revision",
                t.txn(request).await?.header.unwrap_or_default().revision,
                2,
            )?;
        }
        Ok(())
    })
}

#[test]
fn reads_in_a_transaction_see_the_writes_before_them() -> Result<()> {
    check(async |t| {
        t.put(put("a", "old")).await?;
        let request = txn(
            [],
            [
                get("a").op(),
                put("a", "new").op(),
                get("a").op(),
                put("b", "1").op(),
                all().op(),
                delete("c").op(),
                all().with_revision(2).op(),
                all().with_count_only().op(),
                all().with_limit(1).with_keys_only().op(),
            ],
            [],
        );
        let response = t.txn(request).await?;
        let Some(Response::ResponseRange(after)) = &response.responses[2].response else {
            anyhow::bail!("a range was asked for")
        };
        expect("value", after.kvs[0].value.as_ref(), b"new")?;
        expect("mod", after.kvs[0].mod_revision, 3)?;
        expect("version", after.kvs[0].version, 2)
    })
}

#[test]
fn reads_in_a_transaction_do_not_see_deleted_keys() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let request = txn(
            [],
            [
                delete_range("a", "c").with_prev_kv().op(),
                all().op(),
                get("a").op(),
                put("z", "1").op(),
                all().op(),
                all()
                    .with_sort_order(SortOrder::Descend)
                    .with_sort_target(SortTarget::Mod)
                    .op(),
                all().with_min_create_revision(4).op(),
                delete("c").op(),
                all().op(),
            ],
            [],
        );
        t.txn(request).await?;
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn prev_kvs_within_a_transaction_include_its_previous_writes() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let with_prev = |key: &'static str| put(key, "n").with_prev_kv();
        let request = txn(
            [],
            [
                with_prev("a").op(),
                with_prev("new").op(),
                put("b", "").with_ignore_value().with_lease(7).op(),
                put("c", "x").with_ignore_lease().op(),
                all().op(),
            ],
            [],
        );
        t.txn(request).await?;
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn two_deletes_of_the_same_keys_are_allowed() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let request = txn(
            [],
            [
                delete("a").with_prev_kv().op(),
                delete_range("a", "c").with_prev_kv().op(),
                delete_range("\0", "\0").with_prev_kv().op(),
            ],
            [],
        );
        t.txn(request).await?;
        expect("left", t.range(all()).await?.count, 0)
    })
}

#[test]
fn nested_transactions_compare_before_anything_is_written() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        let inner = txn(
            [unchanged_since("a", 2)],
            [put("inner", "then").op()],
            [put("inner", "else").op()],
        );
        let request = txn([], [put("a", "2").op(), inner.op(), get("inner").op()], []);
        t.txn(request).await?;
        expect(
            "the inner comparison saw the old key",
            t.range(get("inner")).await?.kvs[0].value.as_ref(),
            b"then",
        )
    })
}

#[test]
fn a_key_put_by_one_nested_transaction_can_be_deleted_by_the_next() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        let mut stream = t.watch();
        let request = watch("a").with_prev_kv().with_range_end("\0");
        stream.created(request.clone()).await?;
        let put_and_delete = || {
            let first = txn([], [put("a", "2").op(), put("new", "1").op()], []);
            let second = txn([], [delete_range("a", "o").with_prev_kv().op()], []);
            txn([], [first.op(), second.op(), all().op()], [])
        };
        t.txn(put_and_delete()).await?;
        expect("left", t.range(all()).await?.count, 0)?;
        let response = stream.next().await?;
        expect("events", response.events.len(), 4)?;
        let previous: Vec<i64> = response
            .events
            .iter()
            .map(|event| event.prev_kv.as_ref().map_or(0, |kv| kv.mod_revision))
            .collect();
        expect(
            "prev_kv is of the revision before, not of the moment",
            previous,
            vec![2, 0, 2, 0],
        )?;
        let mut from_past = t.watch();
        from_past.created(request.with_start_revision(3)).await?;
        from_past.next().await?;
        t.txn(put_and_delete()).await?;
        stream.next().await?;
        t.range(all().with_revision(3)).await?;
        t.hash_kv(0).await?;
        t.compact(physical_compaction(4)).await?;
        t.hash_kv(0).await?;
        Ok(())
    })
}

#[test]
fn nested_transactions_select_their_own_branches() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let inner = |key: &'static str, revision| {
            txn(
                [unchanged_since(key, revision)],
                [get(key).op(), put(key, "t").op()],
                [get(key).op()],
            )
        };
        let middle = txn(
            [unchanged_since("c", 5)],
            [inner("a", 4).op(), put("m", "1").op(), inner("b", 99).op()],
            [put("m", "2").op()],
        );
        let other = txn(
            [unchanged_since("c", 99)],
            [put("o", "1").op()],
            [txn([], [all().op()], []).op()],
        );
        let request = txn(
            [unchanged_since("missing", 0)],
            [middle.op(), other.op(), txn([], [], []).op(), all().op()],
            [put("never", "1").op()],
        );
        let response = t.txn(request).await?;
        expect("responses", response.responses.len(), 4)?;
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn a_read_only_transaction_may_read_at_a_revision() -> Result<()> {
    check(async |t| {
        fill(t).await?;
        let read_at = |revision| all().with_revision(revision).op();
        t.txn(txn(
            [],
            [
                read_at(0),
                read_at(1),
                read_at(2),
                read_at(3),
                read_at(4),
                read_at(5),
            ],
            [],
        ))
        .await?;
        t.txn(txn([], [all().with_serializable().op()], [])).await?;
        t.txn(txn([], [all().with_serializable().op(), get("a").op()], []))
            .await?;
        for revision in [6, i64::MAX] {
            let _ = t.txn(txn([], [read_at(revision)], [])).await;
            let _ = t
                .txn(txn([], [put("w", "1").op(), read_at(revision)], []))
                .await;
        }
        t.txn(txn([], [read_at(-1)], [])).await?;
        t.txn(txn(
            [],
            [read_at(-1), put("v", "1").op(), read_at(-1), read_at(5)],
            [],
        ))
        .await?;
        expect("nothing was written", t.range(get("w")).await?.count, 0)
    })
}

#[test]
fn limits_in_a_transaction_are_the_same_as_outside() -> Result<()> {
    check(async |t| {
        for number in 0..7 {
            t.put(put(format!("k{number}"), "v")).await?;
        }
        let mut ops = Vec::new();
        for limit in [0, 1, 3, 7, 8, -1] {
            ops.push(range("k", "l").with_limit(limit).op());
            ops.push(range("k", "l").with_limit(limit).with_count_only().op());
            ops.push(
                range("k", "l")
                    .with_limit(limit)
                    .with_max_mod_revision(5)
                    .op(),
            );
            ops.push(
                range("k", "l")
                    .with_limit(limit)
                    .with_keys_only()
                    .with_sort_order(SortOrder::Descend)
                    .op(),
            );
        }
        t.txn(txn([], ops.clone(), [])).await?;
        ops.push(put("k9", "written").op());
        ops.push(range("k", "l").with_limit(3).op());
        t.txn(txn([], ops, [])).await?;
        Ok(())
    })
}
