//! Creates and cancels watches.

use super::*;
use crate::{Cancelled, CreateError, Created};

#[test]
fn create_returns_the_requested_id_and_the_newest_revision() {
    let (fixture, mut stream) = watching([]);
    let created = |watch_id, revision| Ok(Created { watch_id, revision });
    assert_eq!(stream.create(on("a")), created(0, 1));
    fixture.put("a", "1");
    assert_eq!(stream.create(on("a")), created(1, 2));

    assert_eq!(stream.create(with_id(7, on("b"))), created(7, 2));
    assert_eq!(
        stream.create(with_id(7, on("b"))),
        Err(CreateError::DuplicateId)
    );
    assert_eq!(stream.watches(), 3);
}

#[test]
fn invalid_watches_are_rejected_with_the_errors_of_etcd() {
    let (fixture, mut stream) = watching([with_id(3, on("a"))]);
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let empty = "mvcc: watcher range is empty";
    let duplicate = "mvcc: duplicate watch ID provided on the WatchStream";
    for (request, expected) in [
        (from(-1, on("a")), compacted),
        (range("b", "a"), empty),
        (range("b", "b"), empty),
        (with_id(3, on("b")), duplicate),
        // The checks are in the same order as in etcd.
        (from(-1, range("b", "a")), compacted),
        (with_id(3, range("b", "a")), empty),
    ] {
        let error = stream.create(request.clone()).unwrap_err();
        assert_eq!(error.to_string(), expected, "{request:?}");
    }
    assert_eq!(stream.watches(), 1);
    assert_eq!(fixture.watchable.counts().watchers, 1);
}

#[test]
fn watch_without_start_revision_receives_later_commits() {
    let (fixture, mut stream) = watching([]);
    fixture.put("a", "1");
    stream.create(on("a")).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
    fixture.put("a", "2");
    assert_eq!(fixture.summary(&mut stream), ["0@3: a=2"]);
}

#[test]
fn watch_without_start_revision_skips_unmatched_commits() {
    let (fixture, mut stream) = watching([on("a")]);
    fixture.store.commit(&[store::put("a", "1")]);
    stream.create(on("a")).unwrap();
    fixture.store.commit(&[store::put("a", "2")]);
    fixture.watchable.match_pending();
    assert_eq!(fixture.summary(&mut stream), ["0@3: a=1 a=2", "1@3: a=2"]);
}

#[test]
fn watch_with_past_start_revision_receives_past_events_first() {
    let (fixture, mut stream) = watching([]);
    fixture.put("a", "1");
    fixture.put("b", "2");
    fixture.put("a", "3");
    stream.create(from(2, on("a"))).unwrap();
    assert_eq!(fixture.summary(&mut stream), ["0@4: a=1 a=3"]);
    fixture.put("a", "4");
    assert_eq!(fixture.summary(&mut stream), ["0@5: a=4"]);
}

#[test]
fn watch_with_newest_start_revision_receives_it() {
    let (fixture, mut stream) = watching([]);
    let revision = fixture.put("a", "1");
    stream.create(from(revision, on("a"))).unwrap();
    stream.create(from(revision + 1, on("a"))).unwrap();
    assert_eq!(fixture.summary(&mut stream), ["0@2: a=1"]);
    fixture.put("a", "2");
    assert_eq!(fixture.summary(&mut stream), ["0@3: a=2", "1@3: a=2"]);
}

#[test]
fn watch_with_future_start_revision_skips_earlier_commits() {
    let (fixture, mut stream) = watching([from(4, on("a"))]);
    fixture.put_all(["1", "2"]);
    assert!(fixture.summary(&mut stream).is_empty());
    fixture.put("a", "3");
    assert_eq!(fixture.summary(&mut stream), ["0@4: a=3"]);
}

#[test]
fn future_watch_misses_no_event_of_a_batch() {
    let (fixture, mut stream) = watching([from(4, on("a")), on("a")]);
    for value in ["1", "2", "3", "4"] {
        fixture.store.commit(&[store::put("a", value)]);
    }
    fixture.watchable.match_pending();
    assert_eq!(
        fixture.summary(&mut stream),
        ["0@5: a=3 a=4", "1@5: a=1 a=2 a=3 a=4"]
    );
}

#[test]
fn watch_with_compacted_start_revision_is_created_and_cancelled() {
    let (fixture, mut stream) = watching([]);
    fixture.put_all(["1", "2", "3", "4"]);
    fixture.store.compact(4);
    assert_eq!(stream.create(from(3, on("a"))).unwrap().revision, 5);
    assert_eq!(stream.create(from(4, on("a"))).unwrap().watch_id, 1);
    assert_eq!(
        fixture.summary(&mut stream),
        ["0 compacted 4", "1@5: a=3 a=4"]
    );
    // As in etcd, the id stays in use until the client cancels the watch.
    let same_id = with_id(1, on("a"));
    assert_eq!(
        stream.create(same_id.clone()),
        Err(CreateError::DuplicateId)
    );
    assert_eq!(fixture.watchable.counts().watchers, 2);
    assert!(stream.cancel(0).is_some());
    assert!(stream.cancel(1).is_some());
    assert_eq!(stream.create(same_id).unwrap().watch_id, 1);
}

#[test]
fn compaction_does_not_affect_synced_watches() {
    let (fixture, mut stream) = watching([on("a"), from(9, on("a"))]);
    fixture.put("a", "1");
    fixture.put("b", "1");
    fixture.store.compact(3);
    assert_eq!(fixture.summary(&mut stream), ["0@2: a=1"]);
}

#[test]
fn cancelled_watch_sends_no_events_and_unknown_ids_are_ignored() {
    let (fixture, mut stream) = watching([on("a"), on("a")]);
    fixture.put("a", "1");
    let Cancelled { watch_id, revision } = stream.cancel(0).unwrap();
    assert_eq!((watch_id, revision), (0, 2));
    assert_eq!(stream.cancel(0), None);
    assert_eq!(stream.cancel(42), None);
    assert_eq!(fixture.summary(&mut stream), ["1@2: a=1"]);
}

#[test]
fn watch_cancelled_during_delivery_sends_no_further_events() {
    let (fixture, mut stream) = watching([on("a"), on("a"), on("a")]);

    fixture.put("a", "1");
    assert_eq!(fixture.poll(&mut stream).unwrap().summary(), "0@2: a=1");
    stream.cancel(1).unwrap();
    // A new watch reuses the slot of the cancelled one, and must not receive its events.
    stream.create(on("b")).unwrap();
    assert_eq!(fixture.summary(&mut stream), ["2@2: a=1"]);
    assert_eq!(fixture.watchable.counts().pending_events, 0);
}

#[test]
fn cancelled_watch_sends_no_compacted_response() {
    let (fixture, mut stream) = watching([]);
    fixture.put_all(["1", "2"]);
    fixture.store.compact(3);
    stream.create(from(2, on("a"))).unwrap();
    stream.create(from(2, on("b"))).unwrap();
    assert_eq!(
        fixture.poll(&mut stream).unwrap().summary(),
        "0 compacted 3"
    );
    stream.cancel(1).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
}

#[test]
fn dropping_a_stream_removes_its_watches_and_counts() {
    let (fixture, mut stream) = watching([]);
    let mut other = fixture.stream();
    other.create(on("a")).unwrap();
    for _ in 0..10 {
        stream.create(on("a")).unwrap();
        stream.create(range("a", "c")).unwrap();
        stream.create(all_keys()).unwrap();
    }
    fixture.put("a", "1");
    assert_eq!(fixture.responses(&mut stream).len(), 30);
    let counts = fixture.watchable.counts();
    assert_eq!(
        (counts.streams, counts.watchers, counts.events),
        (2, 31, 30)
    );
    drop(stream);
    let counts = fixture.watchable.counts();
    assert_eq!((counts.streams, counts.watchers, counts.events), (1, 1, 30));
    assert_eq!(fixture.summary(&mut other), ["0@2: a=1"]);
    drop(other);
    let counts = fixture.watchable.counts();
    assert_eq!((counts.streams, counts.watchers, counts.events), (0, 0, 31));
    let reads = fixture.store.reads.load(Ordering::Relaxed);
    fixture.put("a", "2");
    let reads_after = fixture.store.reads.load(Ordering::Relaxed);
    assert_eq!(reads, reads_after, "nothing is read without watches");
}

#[test]
fn stream_created_after_an_idle_time_receives_only_new_commits() {
    let fixture = Fixture::new();
    drop(fixture.stream());
    for value in ["1", "2", "3"] {
        fixture.store.commit(&[store::put("a", value)]);
    }
    let mut stream = fixture.stream();
    stream.create(on("a")).unwrap();
    stream.create(from(3, on("a"))).unwrap();
    assert_eq!(fixture.summary(&mut stream), ["1@4: a=2 a=3"]);
    fixture.put("a", "4");
    assert_eq!(fixture.summary(&mut stream), ["0@5: a=4", "1@5: a=4"]);
}
