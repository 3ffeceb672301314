//! Watch: past and future start revisions, compaction, progress, fragments and restarts.

use anyhow::{Result, ensure};
use metastore_conformance::build::{
    IntoOp, WatchExt, delete, physical_compaction, put, txn, watch, watch_prefix,
};
use metastore_conformance::{Session, Setup, check, check_with, expect};
use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;

fn from(key: &'static str, start_revision: i64) -> WatchCreateRequest {
    watch(key).with_start_revision(start_revision)
}

/// a: put 2, put 4, delete 5, put 6; b: put 3
async fn history(t: &Session) -> Result<()> {
    t.put(put("a", "1")).await?;
    t.put(put("b", "1")).await?;
    t.put(put("a", "2")).await?;
    t.delete(delete("a")).await?;
    t.put(put("a", "3")).await?;
    Ok(())
}

#[test]
fn a_watch_from_the_past_receives_past_and_new_events() -> Result<()> {
    check(async |t| {
        history(t).await?;
        let mut stream = t.watch();
        stream.created(from("a", 1)).await?;
        stream
            .expect_events(&["0:put a=1@2", "0:put a=2@4", "0:delete a@5", "0:put a=3@6"])
            .await?;
        t.put(put("a", "4")).await?;
        stream.expect_events(&["0:put a=4@7"]).await?;
        let mut from_deletion = t.watch();
        from_deletion.created(from("a", 5)).await?;
        from_deletion
            .expect_events(&["0:delete a@5", "0:put a=3@6", "0:put a=4@7"])
            .await?;
        let mut from_current = t.watch();
        from_current.created(from("a", 7)).await?;
        from_current.expect_events(&["0:put a=4@7"]).await
    })
}

#[test]
fn a_watch_from_a_future_revision_skips_earlier_events() -> Result<()> {
    check(async |t| {
        history(t).await?;
        let mut stream = t.watch();
        let response = stream.create(from("a", 9)).await?;
        expect("created", response.created, true)?;
        for value in ["7", "8", "9", "10"] {
            t.put(put("a", value)).await?;
        }
        stream
            .expect_events(&["0:put a=9@9", "0:put a=10@10"])
            .await?;
        let mut from_next = t.watch();
        from_next.created(from("a", 11)).await?;
        t.put(put("a", "11")).await?;
        from_next.expect_events(&["0:put a=11@11"]).await
    })
}

#[test]
fn past_events_are_filtered_and_contain_their_prev_kv() -> Result<()> {
    check(async |t| {
        history(t).await?;
        let mut stream = t.watch();
        stream.created(from("a", 1).with_prev_kv()).await?;
        let events = stream.events(4).await?;
        let previous: Vec<bool> = events
            .iter()
            .map(|(_, event)| event.prev_kv.is_some())
            .collect();
        expect("prev_kv", previous, vec![false, true, true, false])?;
        let mut filtered = t.watch();
        filtered
            .created(WatchCreateRequest {
                filters: vec![FilterType::Noput.into()],
                ..from("a", 1)
            })
            .await?;
        filtered.expect_events(&["0:delete a@5"]).await?;
        let mut ranged = t.watch();
        ranged.created(from("b", 1).with_range_end("\0")).await?;
        ranged.expect_events(&["0:put b=1@3"]).await
    })
}

#[test]
fn a_compacted_prev_kv_is_omitted() -> Result<()> {
    check(async |t| {
        history(t).await?;
        t.compact(physical_compaction(4)).await?;
        let mut stream = t.watch();
        stream.created(from("a", 4).with_prev_kv()).await?;
        let events = stream.events(3).await?;
        expect("of the put at 4", events[0].1.prev_kv.is_some(), false)?;
        expect("of the delete at 5", events[1].1.prev_kv.is_some(), true)
    })
}

#[test]
fn a_watch_from_a_compacted_revision_is_canceled_with_that_revision() -> Result<()> {
    check(async |t| {
        history(t).await?;
        t.compact(physical_compaction(5)).await?;
        for start in [1, 2, 4] {
            let mut stream = t.watch();
            expect("created first", stream.created(from("a", start)).await?, 0)?;
            let response = stream.next().await?;
            expect(
                "canceled",
                (response.canceled, response.compact_revision),
                (true, 5),
            )?;
        }
        let mut at_compaction = t.watch();
        at_compaction.created(from("a", 5)).await?;
        at_compaction
            .expect_events(&["0:delete a@5", "0:put a=3@6"])
            .await
    })
}

#[test]
fn a_compaction_does_not_cancel_watches_of_later_revisions() -> Result<()> {
    check(async |t| {
        history(t).await?;
        let mut synced = t.watch();
        synced.created(watch("a")).await?;
        let mut future = t.watch();
        future.created(from("a", 8)).await?;
        t.compact(physical_compaction(6)).await?;
        t.put(put("a", "4")).await?;
        t.compact(physical_compaction(7)).await?;
        t.put(put("a", "5")).await?;
        synced
            .expect_events(&["0:put a=4@7", "0:put a=5@8"])
            .await?;
        future.expect_events(&["0:put a=5@8"]).await
    })
}

#[test]
fn a_canceled_watch_does_not_affect_others_of_its_stream() -> Result<()> {
    check(async |t| {
        history(t).await?;
        t.compact(physical_compaction(5)).await?;
        let mut stream = t.watch();
        stream.created(watch("b")).await?;
        stream.created(from("a", 2)).await?;
        let response = stream.next().await?;
        expect(
            "canceled",
            (response.watch_id, response.canceled),
            (1, true),
        )?;
        t.put(put("b", "2")).await?;
        stream.expect_events(&["0:put b=2@7"]).await
    })
}

#[test]
fn requested_progress_concerns_the_whole_stream() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream.created(watch("b")).await?;
        expect("revision", stream.progress().await?, 2)?;
        t.put(put("elsewhere", "1")).await?;
        expect("revision", stream.progress().await?, 3)?;
        t.put(put("a", "2")).await?;
        stream.events(1).await?;
        expect("revision", stream.progress().await?, 4)
    })
}

#[test]
fn progress_of_an_empty_store_is_revision_one() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        expect("revision", stream.progress().await?, 1)
    })
}

#[test]
fn progress_requests_without_watches_are_ignored() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.request_progress().await?;
        stream.request_progress().await?;
        // The next response concerns the watch.
        let response = stream.create(watch("a")).await?;
        expect("created", response.created, true)
    })
}

#[test]
fn progress_is_not_reported_before_a_future_start() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(from("a", 4)).await?;
        stream.request_progress().await?;
        t.put(put("a", "2")).await?;
        stream.request_progress().await?;
        t.put(put("a", "3")).await?;
        t.put(put("a", "4")).await?;
        // The first response after the creation is the event.
        stream.expect_events(&["0:put a=4@4"]).await?;
        expect("revision", stream.progress().await?, 4)
    })
}

#[test]
fn progress_is_never_ahead_of_an_event() -> Result<()> {
    check(async |t| {
        for number in 0..300 {
            t.put(put(format!("k{number:03}"), "v")).await?;
        }
        let mut stream = t.watch();
        stream
            .created(watch_prefix("k").with_start_revision(1))
            .await?;
        stream.request_progress().await?;
        let mut last_revision = 0;
        let mut received = 0;
        while received < 300 {
            let response = stream.next_unrecorded().await?;
            let header = response.header.unwrap_or_default().revision;
            if response.events.is_empty() {
                expect("progress before the last event", header, last_revision)?;
            }
            for event in &response.events {
                last_revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            }
            received += response.events.len();
        }
        expect("events", received, 300)
    })
}

#[test]
fn progress_is_notified_at_the_configured_interval() -> Result<()> {
    let flags = ["--watch-progress-notify-interval=300ms"];
    check_with(&Setup::default().flags(&flags), async |t| {
        t.put(put("a", "1")).await?;
        let mut stream = t.watch();
        stream.created(watch("a").with_progress_notify()).await?;
        let response = stream.next().await?;
        let header = response.header.unwrap_or_default();
        expect(
            "id, events, revision",
            (response.watch_id, response.events.len(), header.revision),
            (0, 0, 2),
        )?;
        let mut without_notifications = t.watch();
        without_notifications.created(watch("a")).await?;
        stream.next().await?;
        expect(
            "only on request",
            without_notifications.progress().await?,
            2,
        )
    })
}

#[test]
fn a_large_revision_is_fragmented_on_request() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // 7 values of 200 kB with their previous values exceed the request limit (1.5 MiB) plus 512 KiB.
        let keys = ["a", "b", "c", "d", "e", "f", "g"];
        let puts = |byte: u8| keys.map(|key| put(key, vec![byte; 200_000]).op());
        t.txn(txn([], puts(b'x'), [])).await?;
        let mut fragmented = t.watch();
        let request = watch("\0")
            .with_prev_kv()
            .with_fragment()
            .with_range_end("\0");
        fragmented.created(request.clone()).await?;
        let mut unfragmented = t.watch();
        unfragmented
            .created(WatchCreateRequest {
                fragment: false,
                ..request.clone()
            })
            .await?;
        t.txn(txn([], puts(b'y'), [])).await?;
        let mut parts = Vec::new();
        let mut is_incomplete = true;
        while is_incomplete {
            let response = fragmented.next().await?;
            parts.push(response.events.len());
            is_incomplete = response.fragment;
        }
        ensure!(
            parts.len() > 1 && parts.iter().sum::<usize>() == 7,
            "{parts:?}"
        );
        let response = unfragmented.next().await?;
        expect(
            "whole",
            (response.events.len(), response.fragment),
            (7, false),
        )?;
        // The same from history.
        let mut from_past = t.watch();
        from_past.created(request.with_start_revision(3)).await?;
        let mut events = 0;
        while events < 7 {
            let response = from_past.next_unrecorded().await?;
            events += response.events.len();
            expect("fragment", response.fragment, events < 7)?;
        }
        Ok(())
    })
}

#[test]
fn a_small_response_is_not_fragmented() -> Result<()> {
    check(async |t| {
        let mut stream = t.watch();
        stream.created(watch_prefix("").with_fragment()).await?;
        t.txn(txn([], [put("a", "1").op(), put("b", "1").op()], []))
            .await?;
        let response = stream.next().await?;
        expect("fragment", response.fragment, false)
    })
}

#[test]
fn a_slow_reader_receives_all_events() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut stream = t.watch();
        stream.created(watch_prefix("k")).await?;
        for number in 0..400 {
            t.put(put(
                format!("k{:02}", number % 50),
                vec![b'0' + (number % 10) as u8; 20_000],
            ))
            .await?;
        }
        let events = stream.events(400).await?;
        let revisions: Vec<i64> = events
            .iter()
            .map(|(_, event)| event.kv.as_ref().map_or(0, |kv| kv.mod_revision))
            .collect();
        expect("revisions", revisions, (2..402).collect())
    })
}

#[test]
fn many_watches_on_one_stream() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut stream = t.watch();
        for _ in 0..500 {
            stream.created(watch("a")).await?;
        }
        t.put(put("a", "1")).await?;
        let events = stream.events(500).await?;
        let mut ids: Vec<i64> = events.iter().map(|(watch, _)| *watch).collect();
        ids.sort_unstable();
        expect("each once", ids, (0..500).collect())
    })
}

#[test]
fn a_watch_can_continue_after_a_restart() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        history(t).await?;
        let mut stream = t.watch();
        stream.created(from("a", 5)).await?;
        stream.events(2).await?;
        let t = &t.restart().await?;
        t.put(put("a", "4")).await?;
        let mut stream = t.watch();
        stream.created(from("a", 6)).await?;
        stream
            .expect_events(&["0:put a=3@6", "0:put a=4@7"])
            .await?;
        let mut from_start = t.watch();
        from_start.created(from("a", 2).with_prev_kv()).await?;
        from_start.events(5).await?;
        Ok(())
    })
}
