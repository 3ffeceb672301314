//! The lists of kube-apiserver 1.37, which it reads through RangeStream, and the flags with which kubeadm starts the
//! store. `kubernetes` contains the other requests.

use anyhow::{Context, Result};
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, WatchExt, compaction, delete, get, prefix_end, put, range, txn,
    unchanged_since, watch_prefix,
};
use metastore_conformance::errors::{COMPACTED, FUTURE_REVISION, LEASE_NOT_FOUND};
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{RangeResponse, WatchProgressRequest};

const PODS: &str = "/registry/pods/";

async fn create_pods(t: &Session, count: usize) -> Result<()> {
    for number in 0..count {
        t.put(put(format!("{PODS}default/p{number:03}"), "{}"))
            .await?;
    }
    Ok(())
}

/// Reads a list as kube-apiserver 1.37 does: as a stream from `start_key` to the end of the prefix, whose parts are
/// merged.
async fn stream_list(
    t: &Session,
    start_key: impl Into<bytes::Bytes>,
    limit: i64,
    revision: i64,
) -> Result<RangeResponse> {
    let request = range(start_key, prefix_end(PODS))
        .with_limit(limit)
        .with_revision(revision);
    let mut merged = RangeResponse::default();
    for part in t.range_stream(request).await? {
        let part = part.range_response.context("a part without an answer")?;
        merged.kvs.extend(part.kvs);
        (merged.header, merged.more, merged.count) = (part.header, part.more, part.count);
    }
    Ok(merged)
}

#[test]
fn a_list_is_streamed_page_by_page_at_the_first_pages_revision() -> Result<()> {
    check(async |t| {
        create_pods(t, 25).await?;
        let first = stream_list(t, PODS, 10, 0).await?;
        expect("more, count", (first.more, first.count), (true, 25))?;
        let revision = first.header.unwrap_or_default().revision;
        t.put(put(format!("{PODS}default/p999"), "{}")).await?;
        t.delete(delete(format!("{PODS}default/p012"))).await?;
        let mut next_key = first.kvs.last().context("a full page")?.key.to_vec();
        let mut count = first.kvs.len();
        loop {
            next_key.push(0);
            let page = stream_list(t, next_key, 10, revision).await?;
            // The header of a pinned stream has the newest revision, not the pinned one.
            expect("header", page.header.unwrap_or_default().revision, 28)?;
            count += page.kvs.len();
            next_key = page.kvs.last().context("a page")?.key.to_vec();
            if !page.more {
                break;
            }
        }
        expect("objects", count, 25)
    })
}

#[test]
fn an_empty_collection_is_streamed_with_a_revision() -> Result<()> {
    check(async |t| {
        t.put(put("/registry/podz", "not a pod")).await?;
        for revision in [0, 1, 2] {
            let list = stream_list(t, PODS, 0, revision).await?;
            expect("count", (list.kvs.len(), list.count), (0, 0))?;
            expect("header", list.header.unwrap_or_default().revision, 2)?;
        }
        Ok(())
    })
}

#[test]
fn a_streamed_page_at_a_compacted_or_future_revision_is_rejected() -> Result<()> {
    check(async |t| {
        create_pods(t, 12).await?;
        t.compact(compaction(8)).await?;
        for (revision, error) in [(7, COMPACTED), (14, FUTURE_REVISION)] {
            let request = range(format!("{PODS}default/p003\0"), prefix_end(PODS))
                .with_limit(5)
                .with_revision(revision);
            fails(t.range_stream(request).await, error)?;
        }
        Ok(())
    })
}

#[test]
fn a_page_of_ten_thousand_objects_is_complete() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut number = 0;
        // Each transaction contains 100 puts, to fill the store quickly.
        while number < 10_100 {
            let puts: Vec<_> = (number..number + 100)
                .map(|number| put(format!("{PODS}default/p{number:05}"), "{}").op())
                .collect();
            t.txn(txn([], puts, [])).await?;
            number += 100;
        }
        let page = t
            .range(range(PODS, prefix_end(PODS)).with_limit(10_000))
            .await?;
        expect(
            "objects, more, count",
            (page.kvs.len(), page.more, page.count),
            (10_000, true, 10_100),
        )?;
        let list = stream_list(t, PODS, 0, 0).await?;
        expect(
            "objects, more, count",
            (list.kvs.len(), list.more, list.count),
            (10_100, false, 10_100),
        )
    })
}

#[test]
fn a_create_with_an_expired_lease_writes_nothing() -> Result<()> {
    check(async |t| {
        let key = "/registry/events/default/e";
        let write = put(key, "{}").with_lease(4711);
        let create = txn([unchanged_since(key, 0)], [write.op()], [get(key).op()]);
        fails(t.txn(create).await, LEASE_NOT_FOUND)?;
        expect("count", t.range(get(key)).await?.count, 0)
    })
}

#[test]
fn many_watches_and_progress_requests_are_sent_at_once() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        const WATCHES: usize = 60;
        create_pods(t, 3).await?;
        let mut stream = t.with_metadata(&[("hasleader", "true")]).watch();
        for number in 0..WATCHES {
            let request = watch_prefix(&format!("/registry/kind{number:02}/"))
                .with_start_revision(2)
                .with_prev_kv()
                .with_progress_notify();
            stream.send(RequestUnion::CreateRequest(request)).await?;
            stream
                .send(RequestUnion::ProgressRequest(WatchProgressRequest {}))
                .await?;
        }
        // The number of progress responses depends on the server.
        let mut created = 0;
        while created < WATCHES {
            let response = stream.next_unrecorded().await?;
            let revision = response.header.unwrap_or_default().revision;
            expect("events", response.events.len(), 0)?;
            expect("revision", revision, 4)?;
            if response.created {
                created += 1;
            } else {
                expect("progress", response.watch_id, -1)?;
            }
        }
        Ok(())
    })
}

#[test]
fn kubeadms_flags_start_a_member() -> Result<()> {
    let setup = Setup::default().flags(&[
        "--snapshot-count=10000",
        "--feature-gates=InitialCorruptCheck=true",
        "--watch-progress-notify-interval=5s",
    ]);
    check_with(&setup, async |t| {
        create_pods(t, 2).await?;
        expect("count", stream_list(t, PODS, 0, 0).await?.count, 2)
    })
}
