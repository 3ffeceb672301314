//! Tests unsynced watches, and clients that do not read.

use std::sync::Weak;

use super::*;
use crate::event_source::Commit;
use crate::revision_queue::MAX_MARKS;

fn tiny_ring() -> Fixture {
    Fixture::with_options(Options {
        ring_bytes: 1,
        ..Options::default()
    })
}

/// Returns the values of all events of a watch.
fn values(responses: &[Decoded], watch_id: i64) -> Vec<String> {
    let events = responses.iter().flat_map(|response| match response {
        Decoded::Events { watch, events, .. } if *watch == watch_id => events.clone(),
        _ => Vec::new(),
    });
    events.map(|event| text(&event.kv.value)).collect()
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[test]
fn slow_client_receives_all_events_later() {
    for fixture in [Fixture::new(), tiny_ring()] {
        let mut stream = fixture.stream();
        stream.create(range("a", "b")).unwrap();
        stream.create(on("b")).unwrap();
        let count = MAX_MARKS * 3;
        for number in 0..count {
            fixture.put("a", &number.to_string());
            fixture.put("other", "");
        }
        fixture.put("b", "1");
        let responses = fixture.responses(&mut stream);
        assert_eq!(values(&responses, 0), numbers(0..count));
        assert_eq!(values(&responses, 1), ["1"]);
        fixture.put("a", "last");
        assert_eq!(values(&fixture.responses(&mut stream), 0), ["last"]);
        assert_eq!(fixture.watchable.counts().slow_watchers, 0);
    }
}

#[test]
fn no_event_is_lost_with_a_tiny_ring() {
    let fixture = tiny_ring();
    let mut stream = fixture.stream();
    for _ in 0..3 {
        stream.create(on("a")).unwrap();
    }
    let mut responses = Vec::new();
    for number in 0..500 {
        fixture.put("a", &number.to_string());
        if number % 3 == 0 {
            responses.extend(fixture.poll(&mut stream));
        }
    }
    responses.extend(fixture.responses(&mut stream));
    for watch in 0..3 {
        assert_eq!(values(&responses, watch), numbers(0..500));
    }
}

#[test]
fn unread_stream_retains_no_commits() {
    let fixture = Fixture::with_options(Options {
        ring_bytes: 4000,
        ..Options::default()
    });
    let mut stream = fixture.stream();
    for key in ["a", "b", "c"] {
        stream.create(on(key)).unwrap();
        stream.create(on(key)).unwrap();
    }
    let commits: Vec<Weak<Commit>> = ["a", "b", "c"]
        .map(|key| {
            let revision = fixture.put(key, "1");
            let ring = fixture.watchable.core.ring();
            Arc::downgrade(ring.get(revision).unwrap())
        })
        .into();
    // The first watcher set is only partly delivered, so its event list is kept, but nothing else.
    assert_eq!(fixture.poll(&mut stream).unwrap().summary(), "0@4: a=1");
    for _ in 0..100 {
        fixture.put("other", "");
    }
    let retained = |commits: &[Weak<Commit>]| {
        commits
            .iter()
            .filter(|commit| commit.strong_count() > 0)
            .count()
    };
    assert_eq!(retained(&commits), 1);
    assert_eq!(fixture.poll(&mut stream).unwrap().summary(), "1@4: a=1");
    assert_eq!(retained(&commits), 0);
    // The other events are read from the store.
    let responses = fixture.responses(&mut stream);
    for (watch, value) in [(0, 0), (1, 0), (2, 1), (3, 1), (4, 1), (5, 1)] {
        assert_eq!(values(&responses, watch).len(), value, "watch {watch}");
    }
}

#[test]
fn unsynced_watches_with_similar_positions_share_reads() {
    let fixture = tiny_ring();
    fixture.put_all(0..100);
    let mut stream = fixture.stream();
    for number in 0..50 {
        stream.create(from(2 + number, on("a"))).unwrap();
    }
    let reads = fixture.store.reads.load(Ordering::Relaxed);
    let responses = fixture.responses(&mut stream);
    for watch in 0..50 {
        assert_eq!(values(&responses, watch as i64), numbers(watch..100));
    }
    assert_eq!(fixture.store.reads.load(Ordering::Relaxed), reads + 1);
}

#[test]
fn lagging_watch_does_not_delay_others() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream_with_response_bytes(1);
    fixture.put_all(0..50);
    stream.create(on("a")).unwrap();
    stream.create(from(2, on("a"))).unwrap();
    fixture.put("a", "now");
    let responses = fixture.responses(&mut stream);
    let at = responses
        .iter()
        .position(|response| response.summary() == "0@52: a=now")
        .unwrap();
    assert!(at < 3, "the event of the synced watch was in response {at}");
    assert_eq!(responses.len(), 52);
}

#[test]
fn compaction_cancels_watches_that_need_compacted_events() {
    let fixture = tiny_ring();
    let mut stream = fixture.stream_with_response_bytes(1);
    fixture.put_all(0..10);
    stream.create(from(2, on("a"))).unwrap();
    stream.create(from(9, on("a"))).unwrap();
    assert_eq!(fixture.poll(&mut stream).unwrap().summary(), "0@2: a=0");
    fixture.store.compact(8);
    let mut responses = fixture.summary(&mut stream);
    responses.sort();
    assert_eq!(
        responses,
        ["0 compacted 8", "1@10: a=8", "1@11: a=9", "1@9: a=7"]
    );
}

#[test]
fn compaction_cancels_synced_watches_that_were_not_read() {
    let fixture = tiny_ring();
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
    let newest = 2 * MAX_MARKS as i64;
    stream.create(from(newest, on("a"))).unwrap();
    fixture.put_all(2..=newest);
    fixture.store.compact(newest - 3);
    let responses = fixture.summary(&mut stream);
    assert_eq!(responses[0], format!("0 compacted {}", newest - 3));
    assert_eq!(responses[1..], [format!("1@{newest}: a={newest}")]);
    fixture.put("a", "more");
    assert_eq!(
        fixture.summary(&mut stream),
        [format!("1@{}: a=more", newest + 1)]
    );
}

#[test]
fn watches_that_need_compacted_events_are_cancelled() {
    let (fixture, mut stream) = watching([on("a"), from(6, on("a"))]);
    for number in 2..=8 {
        fixture
            .store
            .commit(&[store::put("a", &number.to_string())]);
    }
    fixture.store.compact(5);
    fixture.watchable.match_pending();
    assert_eq!(
        fixture.summary(&mut stream),
        ["0 compacted 5", "1@8: a=6 a=7 a=8"]
    );
}

#[test]
fn store_failure_cancels_only_watches_that_read_from_it() {
    let fixture = tiny_ring();
    fixture.put_all(0..10);
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
    stream.create(from(2, on("a"))).unwrap();
    fixture.store.broken.store(true, Ordering::Relaxed);
    assert_eq!(
        fixture.summary(&mut stream),
        ["1 cancelled: the disk has failed"]
    );
    assert_eq!(stream.watches(), 1);
    assert_eq!(stream.cancel(1), None);
    fixture.store.broken.store(false, Ordering::Relaxed);
    fixture.put("a", "1");
    assert_eq!(fixture.summary(&mut stream), ["0@12: a=1"]);
}

#[test]
fn the_only_watch_of_a_stream_learns_of_an_unreadable_previous_value() {
    let fixture = Fixture::new();
    fixture.store.hide_prevs.store(true, Ordering::Relaxed);
    let mut stream = fixture.stream();
    stream.create(with_prev(on("a"))).unwrap();
    fixture.put_all(["1", "2"]);
    fixture.store.broken.store(true, Ordering::Relaxed);
    assert_eq!(
        fixture.summary(&mut stream),
        ["0 cancelled: the disk has failed"]
    );
}

#[test]
fn unreadable_previous_value_cancels_only_watches_that_need_it() {
    let fixture = Fixture::new();
    fixture.store.hide_prevs.store(true, Ordering::Relaxed);
    let mut stream = fixture.stream();
    stream.create(with_prev(on("a"))).unwrap();
    stream.create(on("a")).unwrap();
    fixture.put_all(["1", "2"]);
    fixture.store.broken.store(true, Ordering::Relaxed);
    let responses = fixture.summary(&mut stream);
    assert_eq!(
        responses,
        ["1@3: a=1 a=2", "0 cancelled: the disk has failed"]
    );
}

#[test]
fn unmatched_commits_are_scanned_later() {
    let (fixture, mut stream) = watching([on("a")]);
    assert!(fixture.poll(&mut stream).is_none());
    fixture.store.broken.store(true, Ordering::Relaxed);
    let wake_count = fixture.wake_count();
    fixture.put("a", "1");
    fixture.put("b", "2");
    fixture.store.broken.store(false, Ordering::Relaxed);
    assert!(fixture.wake_count() > wake_count);
    fixture.put("a", "3");
    assert_eq!(fixture.summary(&mut stream), ["0@4: a=1 a=3"]);
    fixture.put("a", "4");
    assert_eq!(fixture.summary(&mut stream), ["0@5: a=4"]);
}

#[tokio::test]
async fn unpolled_streams_do_not_block_past_reads_of_others() {
    let fixture = Fixture::with_options(Options {
        ring_bytes: 1,
        past_readers: 1,
        ..Options::default()
    });
    fixture.store.slow.store(true, Ordering::Relaxed);
    fixture.put_all(0..10);
    let mut unpolled: Vec<WatchStream> = (0..5).map(|_| fixture.stream()).collect();
    for stream in &mut unpolled {
        stream.create(from(2, on("a"))).unwrap();
        let _ = fixture.poll(stream);
    }
    let mut stream = fixture.stream();
    stream.create(from(2, on("a"))).unwrap();
    for stream in std::iter::once(&mut stream).chain(&mut unpolled) {
        assert_eq!(
            values(&[Decoded::of(stream.next().await)], 0),
            numbers(0..10)
        );
    }
}

#[tokio::test]
async fn dropping_the_future_of_next_loses_no_response() {
    let fixture = tiny_ring();
    fixture.store.slow.store(true, Ordering::Relaxed);
    fixture.put_all(0..200);
    let mut stream = fixture.stream_with_response_bytes(300);
    stream.create(from(2, on("a"))).unwrap();
    let mut responses = Vec::new();
    while values(&responses, 0).len() < 200 {
        tokio::select! {
            biased;
            response = stream.next() => responses.push(Decoded::of(response)),
            () = tokio::task::yield_now() => {}
        }
    }
    assert_eq!(values(&responses, 0), numbers(0..200));
}
