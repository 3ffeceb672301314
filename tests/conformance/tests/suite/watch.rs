//! Watch: creation, cancellation, filters, and the content of events.

use anyhow::Result;
use metastore_conformance::build::{
    IntoOp, PutExt, WatchExt, delete, delete_range, put, txn, watch, watch_prefix,
};
use metastore_conformance::{Setup, check, check_with, expect, labelled};
use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;

fn watch_all() -> WatchCreateRequest {
    watch("\0").with_range_end("\0")
}

#[test]
fn a_watch_receives_events_after_its_creation() -> Result<()> {
    check(async |t| {
        t.put(put("a", "before")).await?;
        let mut stream = t.watch();
        let response = stream.create(watch("a")).await?;
        expect("id", response.watch_id, 0)?;
        expect("revision", response.header.unwrap_or_default().revision, 2)?;
        t.put(put("a", "1")).await?;
        let response = stream.next().await?;
        expect("header", response.header.unwrap_or_default().revision, 3)?;
        t.put(put("b", "elsewhere")).await?;
        t.delete(delete("a")).await?;
        stream.expect_events(&["0:delete a@5"]).await?;
        t.delete(delete("a")).await?;
        t.put(put("a", "2")).await?;
        stream.expect_events(&["0:put a=2@6"]).await
    })
}

#[test]
fn a_watch_of_a_range_sees_its_keys_only() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch("b").with_range_end("d")).await?;
        for key in ["a", "b", "c", "d", "b\0", "bz"] {
            t.put(put(key, "1")).await?;
        }
        stream
            .expect_events(&[
                "0:put b=1@3",
                "0:put c=1@4",
                "0:put b\\x00=1@6",
                "0:put bz=1@7",
            ])
            .await
    })
}

#[test]
fn a_watch_of_a_prefix_and_one_without_an_end() -> Result<()> {
    check(async |t| {
        let mut first = t.watch();
        first.created(watch_prefix("p/")).await?;
        let mut second = t.watch();
        second.created(watch("p/2").with_range_end("\0")).await?;
        for key in ["p/1", "o", "p/2", "p0", "z"] {
            t.put(put(key, "1")).await?;
        }
        first
            .expect_events(&["0:put p/1=1@2", "0:put p/2=1@4"])
            .await?;
        second
            .expect_events(&["0:put p/2=1@4", "0:put p0=1@5", "0:put z=1@6"])
            .await
    })
}

#[test]
fn a_watch_without_a_key_watches_the_zero_byte() -> Result<()> {
    check(async |t| {
        let mut zero_byte = t.watch();
        zero_byte.created(watch("")).await?;
        let mut all_keys = t.watch();
        all_keys
            .created(WatchCreateRequest {
                range_end: "\0".into(),
                ..Default::default()
            })
            .await?;
        t.put(put("a", "1")).await?;
        t.put(put("\0", "2")).await?;
        zero_byte.expect_events(&["0:put \\x00=2@3"]).await?;
        all_keys
            .expect_events(&["0:put a=1@2", "0:put \\x00=2@3"])
            .await
    })
}

#[test]
fn an_empty_range_is_rejected_and_the_stream_continues() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        for (key, end) in [("b", "a"), ("b", "b"), ("\0\0", "\0")] {
            stream.create(watch(key).with_range_end(end)).await?;
        }
        let mut second_stream = t.watch();
        let response = second_stream.create(watch("b").with_range_end("a")).await?;
        expect(
            "created and canceled",
            (response.created, response.canceled, response.watch_id),
            (true, true, -1),
        )?;
        second_stream.created(watch("a")).await?;
        t.put(put("a", "1")).await?;
        second_stream.expect_events(&["0:put a=1@2"]).await
    })
}

#[test]
fn ids_are_assigned_in_order_or_as_requested() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        let with_id = |watch_id| WatchCreateRequest {
            watch_id,
            ..watch("a")
        };
        expect("first", stream.created(with_id(0)).await?, 0)?;
        expect("second", stream.created(with_id(0)).await?, 1)?;
        expect("asked for", stream.created(with_id(3)).await?, 3)?;
        expect("third", stream.created(with_id(0)).await?, 2)?;
        expect("skips what is taken", stream.created(with_id(0)).await?, 4)?;
        expect("negative", stream.created(with_id(-5)).await?, -5)?;
        expect("large", stream.created(with_id(i64::MAX)).await?, i64::MAX)?;
        let response = stream.create(with_id(3)).await?;
        expect(
            "taken",
            (response.created, response.canceled, response.watch_id),
            (true, true, -1),
        )?;
        stream.cancel(3).await?;
        expect("free again", stream.created(with_id(3)).await?, 3)?;
        stream.cancel(0).await?;
        expect(
            "ids are not given twice",
            stream.created(with_id(0)).await?,
            5,
        )
    })
}

#[test]
fn watches_of_one_stream_each_get_their_events() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream.created(watch("b")).await?;
        stream.created(watch_all()).await?;
        stream.created(watch("a")).await?;
        t.put(put("a", "1")).await?;
        stream.events(3).await?;
        t.put(put("b", "1")).await?;
        stream.events(2).await?;
        t.put(put("c", "1")).await?;
        stream.events(1).await?;
        expect("nothing else", stream.progress().await?, 4)
    })
}

#[test]
fn a_canceled_watch_sends_no_more_events() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream.created(watch("b")).await?;
        let response = stream.cancel(0).await?;
        expect(
            "canceled",
            (response.canceled, response.created, response.watch_id),
            (true, false, 0),
        )?;
        expect("no reason", response.cancel_reason.as_str(), "")?;
        t.put(put("a", "1")).await?;
        t.put(put("b", "1")).await?;
        stream.expect_events(&["1:put b=1@3"]).await?;
        // Requests with unknown or cancelled ids are ignored.
        for watch_id in [0, 99] {
            let cancel = metastore_proto::etcdserverpb::WatchCancelRequest { watch_id };
            stream.send(RequestUnion::CancelRequest(cancel)).await?;
        }
        expect("still there", stream.progress().await?, 3)
    })
}

#[test]
fn filters_leave_out_puts_or_deletes() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        let filtered = |filters: &[FilterType]| WatchCreateRequest {
            filters: filters.iter().map(|filter| (*filter).into()).collect(),
            ..watch("a")
        };
        stream.created(filtered(&[FilterType::Noput])).await?;
        stream.created(filtered(&[FilterType::Nodelete])).await?;
        stream
            .created(filtered(&[FilterType::Noput, FilterType::Nodelete]))
            .await?;
        stream
            .created(filtered(&[FilterType::Noput, FilterType::Noput]))
            .await?;
        stream
            .created(WatchCreateRequest {
                filters: vec![9, -1],
                ..watch("a")
            })
            .await?;
        t.put(put("a", "1")).await?;
        stream.events(2).await?;
        t.delete(delete("a")).await?;
        stream.events(3).await?;
        expect("nothing else", stream.progress().await?, 3)
    })
}

#[test]
fn prev_kv_comes_with_puts_and_deletes_of_known_keys() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        let mut stream = t.watch();
        stream.created(watch_prefix("a").with_prev_kv()).await?;
        stream.created(watch_prefix("a")).await?;
        t.put(put("a", "1")).await?;
        let events = stream.events(2).await?;
        expect(
            "a new key has none",
            events.iter().all(|(_, event)| event.prev_kv.is_none()),
            true,
        )?;
        t.put(put("a", "2").with_lease(7)).await?;
        let events = stream.events(2).await?;
        for (watch, event) in events {
            expect("prev_kv", event.prev_kv.is_some(), watch == 0)?;
        }
        t.put(put("a2", "x")).await?;
        stream.events(2).await?;
        t.delete(delete_range("a", "b")).await?;
        stream.events(4).await?;
        t.put(put("a", "3")).await?;
        stream.events(2).await?;
        Ok(())
    })
}

#[test]
fn the_events_of_a_transaction_are_ordered_and_have_one_revision() -> Result<()> {
    check(async |t| {
        t.put(put("x", "1")).await?;
        t.put(put("y", "1")).await?;
        let mut stream = t.watch();
        stream.created(watch_all()).await?;
        let inner = txn([], [put("m", "1").op()], []);
        t.txn(txn(
            [],
            [
                put("z", "1").op(),
                delete_range("x", "z").op(),
                inner.op(),
                put("a", "1").op(),
            ],
            [],
        ))
        .await?;
        let response = stream.next().await?;
        let events: Vec<_> = response
            .events
            .into_iter()
            .map(|event| (0, event))
            .collect();
        let expected = [
            "0:put z=1@4",
            "0:delete x@4",
            "0:delete y@4",
            "0:put m=1@4",
            "0:put a=1@4",
        ];
        expect(
            "events",
            labelled(&events),
            expected.map(String::from).to_vec(),
        )
    })
}

#[test]
fn a_negative_start_is_rejected_as_compacted() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        let response = stream.create(watch("a").with_start_revision(-1)).await?;
        expect(
            "created and canceled",
            (response.created, response.canceled, response.watch_id),
            (true, true, -1),
        )?;
        expect(
            "reason",
            response.cancel_reason.as_str(),
            "etcdserver: mvcc: required revision has been compacted",
        )?;
        expect("the stream lives on", stream.created(watch("a")).await?, 0)
    })
}

#[test]
fn a_stream_continues_after_the_client_half_closes_it() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream.close_sending();
        t.put(put("a", "1")).await?;
        stream.expect_events(&["0:put a=1@2"]).await?;
        t.put(put("a", "2")).await?;
        stream.expect_events(&["0:put a=2@3"]).await
    })
}

#[test]
fn empty_requests_on_a_watch_stream_are_ignored() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.send_bytes(bytes::Bytes::new()).await?;
        expect("id", stream.created(watch("a")).await?, 0)?;
        stream.send_bytes(bytes::Bytes::new()).await?;
        t.put(put("a", "1")).await?;
        stream.expect_events(&["0:put a=1@2"]).await
    })
}

#[test]
fn an_invalid_request_ends_the_stream() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream
            .send_bytes(bytes::Bytes::from_static(b"\xff\xff\xff"))
            .await?;
        let status = stream.wait_ended_unrecorded().await?;
        expect("code", status.code(), tonic::Code::Internal)?;
        t.put(put("a", "1")).await?;
        Ok(())
    })
}
