//! Tests the content of watch responses, and how they are split.

use super::store::{delete, put};
use super::*;
use crate::inbox::MAX_MARKS;

#[test]
fn event_is_sent_to_all_watches_whose_range_contains_the_key() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    stream.create(on("b")).unwrap();
    stream.create(range("a", "c")).unwrap();
    stream.create(range("b", "\0")).unwrap();
    stream.create(all_keys()).unwrap();
    stream.create(range("c", "d")).unwrap();
    fixture.put("b", "1");
    let mut notices = fixture.summary(&mut stream);
    notices.sort();
    assert_eq!(notices, ["0@2: b=1", "1@2: b=1", "2@2: b=1", "3@2: b=1"]);
}

#[test]
fn streams_are_woken_only_by_matching_keys() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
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
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    stream.create(range("a", "c")).unwrap();
    stream.create(on("b")).unwrap();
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
    let options = StreamOptions {
        response_bytes: 1000,
        ..StreamOptions::default()
    };
    let mut stream = fixture.hub.stream(options);
    stream.create(all_keys()).unwrap();
    let large = "x".repeat(400);
    for _ in 0..4 {
        fixture.commit(&[put("a", &large), put("b", &large), put("c", &large)]);
    }
    fixture.put("a", "1");
    let notices = fixture.notices(&mut stream);
    let counts: Vec<_> = notices
        .iter()
        .map(|notice| match notice {
            DecodedNotice::Events {
                events, revision, ..
            } => (*revision, events.len()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(counts, [(2, 3), (3, 3), (4, 3), (5, 3), (6, 1)]);
}

#[test]
fn a_limited_number_of_streams_that_are_behind_get_larger_responses() {
    let fixture = Fixture::with_options(Options {
        large_batch_streams: 1,
        ..Options::default()
    });
    let [mut first, mut second] = [(); 2].map(|()| {
        let mut stream = fixture.hub.stream(StreamOptions {
            response_bytes: 10_000,
            ..StreamOptions::default()
        });
        stream.create(all_keys()).unwrap();
        stream
    });
    for number in 0..10 {
        fixture.put(&number.to_string(), &"x".repeat(10_000));
    }
    let next_count = |stream: &mut WatchStream| match fixture.poll(stream) {
        Some(DecodedNotice::Events { events, .. }) => events.len(),
        None => 0,
        other => panic!("{other:?}"),
    };
    assert_eq!([(); 2].map(|()| next_count(&mut first)), [1, 6]);
    assert_eq!([(); 2].map(|()| next_count(&mut second)), [1, 1]);
    // The first stream catches up, and so releases its permit.
    assert_eq!([(); 2].map(|()| next_count(&mut first)), [3, 0]);
    assert_eq!([(); 4].map(|()| next_count(&mut second)), [1, 6, 1, 0]);
}

#[test]
fn filtered_events_and_empty_responses_are_not_sent() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    let filtered = |filters| Subscription {
        filters,
        ..all_keys()
    };
    stream.create(filtered(NO_PUT)).unwrap();
    stream.create(filtered(NO_DELETE)).unwrap();
    let both = Filters {
        no_put: true,
        no_delete: true,
    };
    stream.create(filtered(both)).unwrap();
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
        fixture.put("a", "1");
        fixture.put("a", "2");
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
            "looked up once for all"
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
        for value in ["1", "2", "3", "4"] {
            fixture.put("a", value);
        }
        // etcd reads the previous value at the revision before the event: 3 is compacted here, 4 is not.
        fixture.store.compact(4);
        assert_eq!(fixture.summary(&mut stream), ["0@5: a=1 a=2 a=3 a=4(3)"]);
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
    let mut stream = fixture.hub.stream(options);
    let fragmenting = Subscription {
        fragment: true,
        ..all_keys()
    };
    stream.create(fragmenting.clone()).unwrap();
    stream.create(all_keys()).unwrap();
    let value = "x".repeat(300);
    fixture.commit(&["a", "b", "c", "d", "e"].map(|key| put(key, &value)));
    let responses: Vec<_> = fixture
        .notices(&mut stream)
        .into_iter()
        .map(|notice| match notice {
            DecodedNotice::Events {
                watch,
                revision,
                events,
                fragment,
            } => (watch, revision, events.len(), fragment),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(
        responses,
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
    let fragments = fixture
        .notices(&mut stream)
        .into_iter()
        .map(|notice| match notice {
            DecodedNotice::Events {
                events, fragment, ..
            } => (events.len(), fragment),
            other => panic!("{other:?}"),
        });
    assert_eq!(fragments.collect::<Vec<_>>(), [(1, true), (1, false)]);
}

#[test]
fn watch_cancelled_between_fragments_sends_no_more() {
    let fixture = Fixture::new();
    let options = StreamOptions {
        fragment_bytes: 300,
        ..StreamOptions::default()
    };
    let mut stream = fixture.hub.stream(options);
    let fragmenting = Subscription {
        fragment: true,
        ..all_keys()
    };
    stream.create(fragmenting).unwrap();
    let value = "x".repeat(300);
    fixture.commit(&["a", "b", "c"].map(|key| put(key, &value)));
    assert!(matches!(
        fixture.poll(&mut stream),
        Some(DecodedNotice::Events { fragment: true, .. })
    ));
    stream.cancel(0).unwrap();
    assert!(fixture.notices(&mut stream).is_empty());
}

#[test]
fn watch_of_an_unread_stream_is_counted_as_slow() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
    assert!(fixture.notices(&mut stream).is_empty());
    for number in 0..=MAX_MARKS {
        assert_eq!(fixture.hub.counts().slow_watchers, 0, "after {number}");
        fixture.put("a", "1");
        fixture.hub.match_pending();
    }
    assert_eq!(fixture.hub.counts().slow_watchers, 1);
    while fixture.poll(&mut stream).is_some() {}
    assert_eq!(fixture.hub.counts().slow_watchers, 0);
}

#[test]
fn metrics_count_streams_watches_and_events() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
    stream.create(on("a")).unwrap();
    fixture.put("a", "1");
    fixture.put("a", "2");
    assert!(fixture.poll(&mut stream).is_some());
    let counts = fixture.hub.counts();
    assert_eq!((counts.events, counts.pending_events), (2, 2));
    assert!(fixture.poll(&mut stream).is_some());
    let counts = fixture.hub.counts();
    assert_eq!((counts.events, counts.pending_events), (4, 0));
    stream.create(from(2, on("a"))).unwrap();
    assert_eq!(fixture.hub.counts().slow_watchers, 1);
    assert!(fixture.poll(&mut stream).is_some());
    assert!(fixture.poll(&mut stream).is_none());
    assert_eq!(fixture.hub.counts().slow_watchers, 0);
    assert_eq!(fixture.hub.counts().watchers, 3);
}
