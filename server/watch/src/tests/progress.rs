//! Tests progress notifications, requested and periodic.

use std::time::Duration;

use tokio::time::advance;

use super::*;

fn idle_watch(start: i64, key: &str) -> WatchCreateRequest {
    WatchCreateRequest {
        progress_notify: true,
        ..from(start, on(key))
    }
}

fn with_interval(fixture: &Fixture, interval: Duration) -> WatchStream {
    fixture.watchable.stream(StreamOptions {
        progress_interval: interval,
        ..StreamOptions::default()
    })
}

#[test]
fn progress_request_reports_the_newest_revision() {
    let (fixture, mut stream) = watching([on("a"), on("b")]);
    stream.request_progress();
    assert_eq!(fixture.summary(&mut stream), ["-1@1"], "never revision 0");
    fixture.put("other", "1");
    stream.request_progress();
    assert_eq!(fixture.summary(&mut stream), ["-1@2"]);
    assert!(fixture.summary(&mut stream).is_empty(), "answered once");
}

#[test]
fn stream_without_watches_sends_no_progress() {
    let (fixture, mut stream) = watching([]);
    stream.request_progress();
    assert!(fixture.summary(&mut stream).is_empty());
    stream.create(on("a")).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
    stream.request_progress();
    stream.cancel(0).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
}

#[test]
fn events_precede_requested_progress() {
    let (fixture, mut stream) = watching([on("a")]);
    fixture.put("a", "1");
    fixture.put("b", "1");
    stream.request_progress();
    assert_eq!(fixture.summary(&mut stream), ["0@2: a=1", "-1@3"]);
}

#[test]
fn progress_request_waits_until_earlier_commits_are_matched() {
    let (fixture, mut stream) = watching([on("a")]);
    fixture.store.commit(&[store::put("a", "1")]);
    fixture.store.commit(&[store::put("b", "1")]);
    stream.request_progress();
    assert!(fixture.poll(&mut stream).is_none());
    let wake_count = fixture.wake_count();
    fixture.watchable.match_pending();
    assert!(fixture.wake_count() > wake_count);
    assert_eq!(fixture.summary(&mut stream), ["0@2: a=1", "-1@3"]);
}

#[test]
fn progress_request_completes_without_matching_events() {
    let (fixture, mut stream) = watching([on("a")]);
    fixture.store.commit(&[store::put("b", "1")]);
    stream.request_progress();
    assert!(fixture.poll(&mut stream).is_none());
    let wake_count = fixture.wake_count();
    fixture.watchable.match_pending();
    assert_eq!(fixture.wake_count(), wake_count + 1);
    assert_eq!(fixture.summary(&mut stream), ["-1@2"]);
}

#[test]
fn pending_progress_requests_are_answered_together() {
    let (fixture, mut stream) = watching([on("a")]);
    fixture.store.commit(&[store::put("b", "1")]);
    stream.request_progress();
    stream.request_progress();
    assert!(fixture.poll(&mut stream).is_none());
    fixture.watchable.match_pending();
    fixture.store.commit(&[store::put("b", "2")]);
    stream.request_progress();
    assert_eq!(
        fixture.summary(&mut stream),
        ["-1@2"],
        "the first two are answered"
    );
    fixture.watchable.match_pending();
    assert_eq!(fixture.summary(&mut stream), ["-1@3"], "and the third");
    assert!(fixture.summary(&mut stream).is_empty());
}

#[test]
fn progress_request_waits_for_unsynced_watches() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream_with_response_bytes(1);
    fixture.put_all(["1", "2", "3"]);
    stream.create(from(2, on("a"))).unwrap();
    stream.create(on("b")).unwrap();
    stream.request_progress();
    assert_eq!(
        fixture.summary(&mut stream),
        ["0@2: a=1", "0@3: a=2", "0@4: a=3", "-1@4"]
    );
}

#[test]
fn progress_request_is_answered_under_constant_load() {
    let fixture = Fixture::new();
    let mut stream = fixture.stream_with_response_bytes(1);
    stream.create(on("a")).unwrap();
    fixture.put_all(["1", "2", "3"]);
    stream.request_progress();
    let mut responses = Vec::new();
    while !responses.contains(&"-1@4".to_string()) {
        assert!(responses.len() < 5, "{responses:?}");
        fixture.put("a", "more");
        responses.push(fixture.poll(&mut stream).unwrap().summary());
    }
}

#[test]
fn progress_request_waits_for_future_start_revisions() {
    let (fixture, mut stream) = watching([on("a"), from(4, on("b"))]);
    stream.request_progress();
    assert!(fixture.summary(&mut stream).is_empty());
    fixture.put("other", "1");
    fixture.put("other", "2");
    assert!(fixture.summary(&mut stream).is_empty());
    let wake_count = fixture.wake_count();
    fixture.put("other", "3");
    assert_eq!(fixture.wake_count(), wake_count + 1);
    assert_eq!(fixture.summary(&mut stream), ["-1@4"]);
    // The request no longer waits for a watch with a future start revision after it is cancelled.
    stream.create(from(9, on("b"))).unwrap();
    stream.request_progress();
    assert!(fixture.summary(&mut stream).is_empty());
    stream.cancel(2).unwrap();
    assert_eq!(fixture.summary(&mut stream), ["-1@4"]);
}

#[test]
fn compacted_watch_does_not_block_progress() {
    let (fixture, mut stream) = watching([]);
    fixture.put_all(["1", "2", "3"]);
    fixture.store.compact(4);
    stream.create(from(2, on("a"))).unwrap();
    stream.create(on("a")).unwrap();
    stream.request_progress();
    assert_eq!(fixture.summary(&mut stream), ["0 compacted 4", "-1@4"]);
}

#[tokio::test(start_paused = true)]
async fn idle_watch_receives_progress_at_each_interval() {
    let fixture = Fixture::new();
    let second = Duration::from_secs(1);
    let mut stream = with_interval(&fixture, 10 * second);
    stream.create(idle_watch(0, "a")).unwrap();
    stream.create(on("a")).unwrap();
    fixture.put("b", "1");
    assert!(fixture.summary(&mut stream).is_empty());
    let wake_count = fixture.wake_count();
    advance(9 * second).await;
    assert_eq!(fixture.wake_count(), wake_count);
    assert!(fixture.summary(&mut stream).is_empty());
    // The random part is less than a tenth.
    let wake_count = fixture.wake_count();
    advance(2 * second).await;
    assert!(fixture.wake_count() > wake_count);
    assert_eq!(fixture.summary(&mut stream), ["0@2"]);
    advance(11 * second).await;
    assert_eq!(fixture.summary(&mut stream), ["0@2"]);
}

#[tokio::test(start_paused = true)]
async fn watch_with_events_skips_one_progress_interval() {
    let fixture = Fixture::new();
    let interval = Duration::from_secs(10);
    let mut stream = with_interval(&fixture, interval);
    stream.create(idle_watch(0, "a")).unwrap();
    stream.create(idle_watch(0, "b")).unwrap();
    fixture.put("a", "1");
    assert_eq!(fixture.summary(&mut stream), ["0@2: a=1"]);
    advance(interval + interval / 10).await;
    assert_eq!(fixture.summary(&mut stream), ["1@2"]);
    advance(interval + interval / 10).await;
    assert_eq!(fixture.summary(&mut stream), ["0@2", "1@2"]);
}

#[tokio::test(start_paused = true)]
async fn intervals_start_with_the_stream_and_missed_ones_are_skipped() {
    let fixture = Fixture::new();
    let interval = Duration::from_secs(10);
    let mut stream = with_interval(&fixture, interval);
    advance(9 * interval / 10).await;
    stream.create(idle_watch(0, "a")).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
    advance(2 * interval / 10).await;
    assert_eq!(fixture.summary(&mut stream), ["0@1"]);
    advance(5 * interval).await;
    assert_eq!(fixture.summary(&mut stream), ["0@1"]);
    assert!(fixture.summary(&mut stream).is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_synced_watches_receive_periodic_progress() {
    let fixture = Fixture::new();
    let interval = Duration::from_millis(1);
    let mut stream = with_interval(&fixture, interval);
    fixture.put("a", "1");
    stream.create(idle_watch(5, "a")).unwrap();
    stream.create(idle_watch(1, "a")).unwrap();
    assert!(
        fixture.summary(&mut stream).len() == 1,
        "history of the second"
    );
    advance(Duration::from_millis(50)).await;
    assert!(
        fixture.summary(&mut stream).is_empty(),
        "100 ms is the shortest interval"
    );
    advance(Duration::from_millis(70)).await;
    assert!(
        fixture.summary(&mut stream).is_empty(),
        "one starts in the future, the other has just received events"
    );
    advance(Duration::from_millis(110)).await;
    assert_eq!(fixture.summary(&mut stream), ["1@2"]);
}

#[tokio::test(start_paused = true)]
async fn events_precede_periodic_progress() {
    let fixture = Fixture::new();
    let interval = Duration::from_secs(10);
    let mut stream = with_interval(&fixture, interval);
    stream.create(idle_watch(0, "a")).unwrap();
    stream.create(idle_watch(0, "b")).unwrap();
    assert!(fixture.summary(&mut stream).is_empty());
    advance(2 * interval).await;
    fixture.put("a", "1");
    fixture.put("b", "1");
    // Both watches are due and both have events. The order does not matter, but no notification may be ahead of an event.
    let mut delivered = 1;
    for response in fixture.responses(&mut stream) {
        match response {
            Decoded::Events { .. } => delivered += 1,
            Decoded::Progress(_, revision) => {
                assert!(revision <= delivered, "{revision} is ahead of {delivered}")
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(delivered, 3);
}
