//! Tests the content of watch responses, and how they are split.

use super::store::{delete, put};
use super::*;
use crate::revision_queue::MAX_MARKS;

#[test]
fn event_is_sent_to_all_watches_whose_range_contains_the_key() {
    let (fixture, mut stream) = watching([
        on("b"),
        range("a", "c"),
        range("b", "\0"),
        all_keys(),
        range("c", "d"),
    ]);
    fixture.put("b", "1");
    let mut responses = fixture.summary(&mut stream);
    responses.sort();
    assert_eq!(responses, ["0@2: b=1", "1@2: b=1", "2@2: b=1", "3@2: b=1"]);
}

#[test]
fn streams_are_woken_only_by_matching_keys() {
    let (fixture, mut stream) = watching([on("a")]);
    assert!(fixture.poll(&mut stream).is_none());
    let wake_count = fixture.wake_count();
    fixture.put("b", "1");
    assert_eq!(fixture.wake_count(), wake_count);
    fixture.put("a", "1");
    assert_eq!(fixture.wake_count(), wake_count + 1);
    fixture.put("a", "2");
    assert_eq!(fixture.wake_count(), wake_count + 1, "it is awake already");
    assert_eq!(fixture.summary(&mut stream), ["0@4: a=1 a=2"]);
}

#[test]
fn available_revisions_are_sent_in_one_response() {
    let (fixture, mut stream) = watching([range("a", "c"), on("b")]);
    fixture.put("a", "1");
    fixture.commit(&[put("a", "2"), put("b", "2"), delete("c")]);
    fixture.commit(&[delete("a")]);
    assert_eq!(
        fixture.summary(&mut stream),
        ["0@4: a=1 a=2 b=2 a-", "1@4: b=2"]
    );
}

#[test]
fn responses_are_limited_in_size_but_contain_whole_revisions() {
    let fixture = Fixture::with_options(Options {
        large_batch_streams: 0,
        ..Options::default()
    });
    let mut stream = fixture.stream_with_response_bytes(1000);
    stream.create(all_keys()).unwrap();
    let large = "x".repeat(400);
    for _ in 0..4 {
        fixture.commit(&[put("a", &large), put("b", &large), put("c", &large)]);
    }
    fixture.put("a", "1");
    let responses = fixture.responses(&mut stream);
    let shapes = responses.iter().map(Decoded::shape);
    let counts: Vec<_> = shapes
        .map(|(_, revision, count, _)| (revision, count))
        .collect();
    assert_eq!(counts, [(2, 3), (3, 3), (4, 3), (5, 3), (6, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_limited_number_of_streams_that_are_behind_get_larger_responses() {
    let fixture = Fixture::with_options(Options {
        large_batch_streams: 1,
        ..Options::default()
    });
    let [mut first, mut second] = [(); 2].map(|()| {
        let mut stream = fixture.stream_with_response_bytes(10_000);
        stream.create(all_keys()).unwrap();
        stream
    });
    for number in 0..10 {
        fixture.put(&number.to_string(), &"x".repeat(10_000));
    }
    let next_count = |stream: &mut WatchStream| {
        fixture
            .poll(stream)
            .map_or(0, |response| response.shape().2)
    };
    assert_eq!([(); 2].map(|()| next_count(&mut first)), [1, 6]);
    assert_eq!([(); 2].map(|()| next_count(&mut second)), [1, 1]);
    // The first stream catches up, and so releases its permit.
    assert_eq!([(); 2].map(|()| next_count(&mut first)), [3, 0]);
    assert_eq!([(); 4].map(|()| next_count(&mut second)), [1, 6, 1, 0]);

    for number in 10..20 {
        fixture.put(&number.to_string(), &"x".repeat(10_000));
    }
    assert_eq!([next_count(&mut first), next_count(&mut second)], [1, 1]);
    // The client of the first stream has stopped reading.
    tokio::time::advance(crate::large_batches::IDLE_TIMEOUT).await;
    assert_eq!([(); 2].map(|()| next_count(&mut second)), [1, 6]);
}

#[test]
fn filtered_events_and_empty_responses_are_not_sent() {
    let filtered = |filters: &[i32]| WatchCreateRequest {
        filters: filters.to_vec(),
        ..all_keys()
    };
    let (no_put, no_delete, unknown) = (FilterType::Noput as i32, FilterType::Nodelete as i32, 17);
    let (fixture, mut stream) = watching([
        filtered(&[no_put]),
        filtered(&[no_delete, unknown]),
        filtered(&[no_put, no_delete]),
    ]);
    fixture.put("a", "1");
    assert_eq!(fixture.summary(&mut stream), ["1@2: a=1"]);
    fixture.commit(&[delete("a"), put("b", "2")]);
    assert_eq!(fixture.summary(&mut stream), ["0@3: a-", "1@3: b=2"]);
}

#[test]
fn previous_key_values_are_sent_only_on_request() {
    for hide_prevs in [false, true] {
        let fixture = Fixture::new();
        fixture
            .store
            .hide_prevs
            .store(hide_prevs, Ordering::Relaxed);
        let mut stream = fixture.stream();
        stream.create(with_prev(on("a"))).unwrap();
        stream.create(on("a")).unwrap();
        stream.create(with_prev(on("a"))).unwrap();
        fixture.put_all(["1", "2"]);
        fixture.commit(&[delete("a")]);
        fixture.put("a", "4");
        assert_eq!(
            fixture.summary(&mut stream),
            [
                "0@5: a=1 a=2(1) a-(2) a=4",
                "1@5: a=1 a=2 a- a=4",
                "2@5: a=1 a=2(1) a-(2) a=4",
            ]
        );
        let reads = fixture.store.value_reads.load(Ordering::Relaxed);
        assert_eq!(
            reads,
            if hide_prevs { 2 } else { 0 },
            "loaded once for all watches"
        );
    }
}

#[test]
fn compacted_previous_key_values_are_omitted() {
    for hide_prevs in [false, true] {
        let fixture = Fixture::new();
        fixture
            .store
            .hide_prevs
            .store(hide_prevs, Ordering::Relaxed);
        let mut stream = fixture.stream();
        stream.create(with_prev(on("a"))).unwrap();
        fixture.put_all(["1", "2", "3", "4"]);
        // etcd reads the previous value at the revision before the event: 3 is compacted here, 4 is not.
        fixture.store.compact(4);
        // A synced watch gets those that still exist.
        let synced = if hide_prevs {
            "0@5: a=1 a=2 a=3 a=4(3)"
        } else {
            "0@5: a=1 a=2(1) a=3(2) a=4(3)"
        };
        assert_eq!(fixture.summary(&mut stream), [synced]);
        let mut new_stream = fixture.stream();
        new_stream.create(with_prev(from(4, on("a")))).unwrap();
        assert_eq!(fixture.summary(&mut new_stream), ["0@5: a=3 a=4(3)"]);
    }
}

#[test]
fn large_revisions_are_fragmented_only_on_request() {
    let fixture = Fixture::new();
    let options = StreamOptions {
        fragment_bytes: 1000,
        ..StreamOptions::default()
    };
    let mut stream = fixture.watchable.stream(options);

    stream.create(fragmenting()).unwrap();
    stream.create(all_keys()).unwrap();
    let value = "x".repeat(300);
    fixture.commit(&["a", "b", "c", "d", "e"].map(|key| put(key, &value)));
    let shapes = |stream: &mut WatchStream| -> Vec<_> {
        fixture
            .responses(stream)
            .iter()
            .map(Decoded::shape)
            .collect()
    };
    assert_eq!(
        shapes(&mut stream),
        [
            (0, 2, 2, true),
            (0, 2, 2, true),
            (0, 2, 1, false),
            (1, 2, 5, false)
        ]
    );
    // Neither a single event nor a small response is split.
    fixture.put("a", &"x".repeat(3000));
    stream.cancel(1).unwrap();
    fixture.put("a", "1");
    assert_eq!(shapes(&mut stream), [(0, 4, 1, true), (0, 4, 1, false)]);
}

#[test]
fn watch_cancelled_between_fragments_sends_no_more() {
    let fixture = Fixture::new();
    let options = StreamOptions {
        fragment_bytes: 300,
        ..StreamOptions::default()
    };
    let mut stream = fixture.watchable.stream(options);

    stream.create(fragmenting()).unwrap();
    let value = "x".repeat(300);
    fixture.commit(&["a", "b", "c"].map(|key| put(key, &value)));
    let (.., is_fragment) = fixture.poll(&mut stream).unwrap().shape();
    assert!(is_fragment);
    stream.cancel(0).unwrap();
    assert!(fixture.responses(&mut stream).is_empty());
}

#[test]
fn watch_of_an_unread_stream_is_counted_as_slow() {
    let (fixture, mut stream) = watching([on("a")]);
    assert!(fixture.responses(&mut stream).is_empty());
    for number in 0..=MAX_MARKS {
        assert_eq!(
            fixture.watchable.counts().slow_watchers,
            0,
            "after {number}"
        );
        fixture.put("a", "1");
        fixture.watchable.match_pending();
    }
    assert_eq!(fixture.watchable.counts().slow_watchers, 1);
    while fixture.poll(&mut stream).is_some() {}
    assert_eq!(fixture.watchable.counts().slow_watchers, 0);
}

#[test]
fn metrics_count_streams_watches_and_events() {
    let (fixture, mut stream) = watching([on("a"), on("a")]);
    fixture.put_all(["1", "2"]);
    assert!(fixture.poll(&mut stream).is_some());
    let counts = fixture.watchable.counts();
    assert_eq!((counts.events, counts.pending_events), (2, 2));
    assert!(fixture.poll(&mut stream).is_some());
    let counts = fixture.watchable.counts();
    assert_eq!((counts.events, counts.pending_events), (4, 0));
    stream.create(from(2, on("a"))).unwrap();
    assert_eq!(fixture.watchable.counts().slow_watchers, 1);
    assert!(fixture.poll(&mut stream).is_some());
    assert!(fixture.poll(&mut stream).is_none());
    assert_eq!(fixture.watchable.counts().slow_watchers, 0);
    assert_eq!(fixture.watchable.counts().watchers, 3);
}
