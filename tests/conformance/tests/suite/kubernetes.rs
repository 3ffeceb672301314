//! The requests of kube-apiserver's etcd3 store and of its etcd client.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, WatchExt, compaction, compare, delete, get, prefix_end, put, range,
    txn, unchanged_since, watch, watch_prefix,
};
use metastore_conformance::errors::COMPACTED;
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::{RangeRequest, TxnRequest, TxnResponse};

const PODS: &str = "/registry/pods/";

fn list(limit: i64, revision: i64) -> RangeRequest {
    range(PODS, prefix_end(PODS))
        .with_limit(limit)
        .with_revision(revision)
}

/// `OptimisticPut` of etcd's kubernetes client.
fn update(key: &str, value: &str, expected: i64, lease: i64) -> TxnRequest {
    let key = key.to_owned();
    let write = put(key.clone(), value.to_owned()).with_lease(lease);
    txn(
        [unchanged_since(key.clone(), expected)],
        [write.op()],
        [get(key).op()],
    )
}

/// `OptimisticDelete`.
fn remove(key: &str, expected: i64) -> TxnRequest {
    let key = key.to_owned();
    txn(
        [unchanged_since(key.clone(), expected)],
        [delete(key.clone()).op()],
        [get(key).op()],
    )
}

fn current_pod(response: &TxnResponse) -> Result<(i64, bool)> {
    ensure!(!response.succeeded, "the guard should not hold");
    let Some(Response::ResponseRange(page)) = response
        .responses
        .first()
        .and_then(|op| op.response.as_ref())
    else {
        anyhow::bail!("no range in the else branch: {response:?}")
    };
    Ok((
        page.kvs.first().map_or(0, |kv| kv.mod_revision),
        page.kvs.is_empty(),
    ))
}

async fn create_pods(t: &Session, count: usize) -> Result<()> {
    for number in 0..count {
        let response = t
            .txn(update(&format!("{PODS}default/p{number:03}"), "{}", 0, 0))
            .await?;
        ensure!(response.succeeded, "a new pod is created");
    }
    Ok(())
}

#[test]
fn writes_require_the_expected_mod_revision() -> Result<()> {
    check(async |t| {
        let key = "/registry/pods/default/a";
        expect(
            "created",
            t.txn(update(key, "1", 0, 0)).await?.succeeded,
            true,
        )?;
        expect(
            "exists",
            current_pod(&t.txn(update(key, "1", 0, 0)).await?)?,
            (2, false),
        )?;
        expect(
            "updated",
            t.txn(update(key, "2", 2, 0)).await?.succeeded,
            true,
        )?;
        expect(
            "conflict",
            current_pod(&t.txn(update(key, "3", 2, 0)).await?)?,
            (3, false),
        )?;
        expect(
            "conflict",
            current_pod(&t.txn(remove(key, 2)).await?)?,
            (3, false),
        )?;
        let deleted = t.txn(remove(key, 3)).await?;
        expect("deleted", deleted.succeeded, true)?;
        expect(
            "gone",
            current_pod(&t.txn(remove(key, 3)).await?)?,
            (0, true),
        )?;
        expect(
            "created again",
            t.txn(update(key, "4", 0, 0)).await?.succeeded,
            true,
        )
    })
}

#[test]
fn a_single_object_is_read_with_a_limit_of_one() -> Result<()> {
    check(async |t| {
        create_pods(t, 2).await?;
        let page = t
            .range(get("/registry/pods/default/p001").with_limit(1))
            .await?;
        expect("count, more", (page.count, page.more), (1, false))?;
        let page = t
            .range(get("/registry/pods/default/none").with_limit(1))
            .await?;
        expect(
            "revision of a miss",
            page.header.unwrap_or_default().revision,
            3,
        )
    })
}

#[test]
fn lists_are_paged_at_the_first_pages_revision() -> Result<()> {
    check(async |t| {
        create_pods(t, 25).await?;
        t.put(put("/registry/podz", "not a pod")).await?;
        let first = t.range(list(10, 0)).await?;
        expect("more, count", (first.more, first.count), (true, 25))?;
        let revision = first.header.unwrap_or_default().revision;
        t.txn(update("/registry/pods/default/p999", "{}", 0, 0))
            .await?;
        t.txn(remove("/registry/pods/default/p012", 14)).await?;
        let mut last_key = first.kvs.last().context("a full page")?.key.to_vec();
        let mut remaining_counts = Vec::new();
        loop {
            last_key.push(0);
            let request = range(last_key, prefix_end(PODS))
                .with_limit(10)
                .with_revision(revision);
            let page = t.range(request).await?;
            remaining_counts.push(page.count);
            expect("header", page.header.unwrap_or_default().revision, 29)?;
            last_key = page.kvs.last().context("a page")?.key.to_vec();
            if !page.more {
                break;
            }
        }
        expect("count from the continue key", remaining_counts, vec![15, 5])
    })
}

#[test]
fn a_continue_token_that_was_compacted_is_an_out_of_range_error() -> Result<()> {
    check(async |t| {
        create_pods(t, 5).await?;
        t.compact(compaction(6)).await?;
        fails(t.range(list(2, 5)).await, COMPACTED)?;
        fails(t.range_stream(list(0, 5)).await, COMPACTED)?;
        expect("at the compaction", t.range(list(2, 6)).await?.count, 5)
    })
}

#[test]
fn counting_by_count_only_and_by_keys_only() -> Result<()> {
    check(async |t| {
        create_pods(t, 12).await?;
        let page = t.range(list(0, 0).with_count_only()).await?;
        expect("count", page.count, 12)?;
        let page = t.range(list(0, 0).with_keys_only()).await?;
        expect("keys", page.kvs.len(), 12)?;
        let page = t.range(list(5, 0).with_keys_only()).await?;
        expect(
            "keys, more, count",
            (page.kvs.len(), page.more, page.count),
            (5, true, 12),
        )
    })
}

#[test]
fn a_list_is_streamed_at_one_revision() -> Result<()> {
    check(async |t| {
        create_pods(t, 60).await?;
        for revision in [0, 30, 61] {
            let parts = t.range_stream(list(0, revision)).await?;
            let (last, previous) = parts.split_last().context("at least one part")?;
            ensure!(
                previous.iter().all(|part| part
                    .range_response
                    .as_ref()
                    .is_some_and(|part| part.header.is_none())),
                "only the last part has a header"
            );
            let last = last.range_response.clone().unwrap_or_default();
            expect("header", last.header.unwrap_or_default().revision, 61)?;
            expect("more", last.more, false)?;
        }
        Ok(())
    })
}

#[test]
fn concurrent_compactors_compare_the_version_of_their_key() -> Result<()> {
    check(async |t| {
        create_pods(t, 5).await?;
        let compaction_txn = |version: i64, revision: i64| {
            let guard = compare(
                "compact_rev_key",
                CompareResult::Equal,
                TargetUnion::Version(version),
            );
            txn(
                [guard],
                [put("compact_rev_key", revision.to_string()).op()],
                [get("compact_rev_key").op()],
            )
        };
        let first = t.txn(compaction_txn(0, 0)).await?;
        expect("won", first.succeeded, true)?;
        let second = t.txn(compaction_txn(0, 0)).await?;
        expect("lost", second.succeeded, false)?;
        let revision = second.header.unwrap_or_default().revision;
        expect(
            "won",
            t.txn(compaction_txn(1, revision)).await?.succeeded,
            true,
        )?;
        t.compact(compaction(revision)).await?;
        let second = t.txn(compaction_txn(1, revision)).await?;
        let Some(Response::ResponseRange(page)) = &second.responses[0].response else {
            anyhow::bail!("a get was asked for")
        };
        expect("version survives the compaction", page.kvs[0].version, 2)?;
        expect("won", t.txn(compaction_txn(2, 8)).await?.succeeded, true)?;
        t.compact(compaction(8)).await?;
        Ok(())
    })
}

#[test]
fn the_compactors_key_is_watched() -> Result<()> {
    check(async |t| {
        let mut stream = t.with_metadata(&[("hasleader", "true")]).watch();
        stream.created(watch("compact_rev_key")).await?;
        t.put(put("compact_rev_key", "0")).await?;
        t.put(put("compact_rev_key", "2")).await?;
        t.compact(compaction(2)).await?;
        let events = stream.events(2).await?;
        expect(
            "versions",
            events
                .iter()
                .map(|(_, event)| event.kv.clone().unwrap_or_default().version)
                .collect(),
            vec![1, 2],
        )
    })
}

#[test]
fn a_watch_from_the_revision_of_a_list_misses_no_event() -> Result<()> {
    check(async |t| {
        create_pods(t, 5).await?;
        let revision = t
            .range(list(10_000, 0))
            .await?
            .header
            .unwrap_or_default()
            .revision;
        t.txn(update("/registry/pods/default/p000", "changed", 2, 0))
            .await?;
        t.txn(remove("/registry/pods/default/p001", 3)).await?;
        let mut stream = t.with_metadata(&[("hasleader", "true")]).watch();
        let request = watch_prefix(PODS)
            .with_start_revision(revision + 1)
            .with_prev_kv()
            .with_progress_notify();
        stream.created(request).await?;
        t.txn(update("/registry/pods/default/p005", "new", 0, 0))
            .await?;
        let events = stream.events(3).await?;
        let previous: Vec<bool> = events
            .iter()
            .map(|(_, event)| event.prev_kv.is_some())
            .collect();
        expect("prev_kv", previous, vec![true, true, false])?;
        expect("progress", stream.progress().await?, 9)
    })
}

#[test]
fn consistent_reads_from_the_cache_request_progress() -> Result<()> {
    check(async |t| {
        // Several resources share a stream; a get of the newest revision, then progress until that revision.
        let mut stream = t.with_metadata(&[("hasleader", "true")]).watch();
        for resource in ["/registry/pods/", "/registry/nodes/", "/registry/events/"] {
            let request = watch_prefix(resource).with_prev_kv().with_progress_notify();
            stream.created(request).await?;
        }
        for round in 0..5 {
            t.put(put("/registry/other", round.to_string())).await?;
            let newest = t.range(get("/registry/pods/").with_limit(1)).await?;
            let newest = newest.header.unwrap_or_default().revision;
            expect("progress", stream.progress().await?, newest)?;
        }
        Ok(())
    })
}

#[test]
fn a_watch_from_a_compacted_revision_gets_the_compact_revision() -> Result<()> {
    check(async |t| {
        create_pods(t, 5).await?;
        t.compact(compaction(5)).await?;
        let mut stream = t.with_metadata(&[("hasleader", "true")]).watch();
        let request = watch_prefix(PODS).with_start_revision(3).with_prev_kv();
        stream.created(request).await?;
        let response = stream.next().await?;
        expect(
            "canceled, compact_revision",
            (response.canceled, response.compact_revision),
            (true, 5),
        )
    })
}

#[test]
fn events_share_a_lease() -> Result<()> {
    check(async |t| {
        let lease = t.lease_grant(3660, 0).await?.id;
        for number in 0..10 {
            let key = format!("/registry/events/default/e{number}");
            expect(
                "created",
                t.txn(update(&key, "{}", 0, lease)).await?.succeeded,
                true,
            )?;
        }
        let page = t
            .range(range("/registry/events/", prefix_end("/registry/events/")))
            .await?;
        expect(
            "all on the lease",
            page.kvs.iter().all(|kv| kv.lease == lease),
            true,
        )
    })
}

#[test]
fn the_status_contains_a_version_that_enables_progress_requests() -> Result<()> {
    check(async |t| {
        let status = t.status().await?;
        let numbers: Vec<u32> = status
            .version
            .split('.')
            .filter_map(|part| part.parse().ok())
            .collect();
        ensure!(
            numbers.len() == 3 && numbers > vec![3, 5, 13],
            "version {:?}",
            status.version
        );
        ensure!(
            status.db_size > 0 && status.db_size >= status.db_size_in_use,
            "{status:?}"
        );
        Ok(())
    })
}

#[test]
fn the_health_check_reads_a_missing_key() -> Result<()> {
    check(async |t| {
        let page = t.range(get("/registry/health")).await?;
        expect("count", page.count, 0)
    })
}

#[test]
fn revisions_continue_after_a_restart() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        create_pods(t, 3).await?;
        for _ in 0..2 {
            t.cluster().await.member(0).kill()?;
            t.cluster().await.member(0).start().await?;
            let t = &t.reconnect().await?;
            let page = t.range(list(0, 0)).await?;
            t.put(put("/registry/other", "1")).await?;
            ensure!(page.count == 3, "pods are still there");
        }
        Ok(())
    })
}
