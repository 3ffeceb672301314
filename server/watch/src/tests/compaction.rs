//! Tests compactions at revisions whose events synced watches have not received yet.

use std::time::Duration;

use tokio::sync::oneshot;

use super::real_store::{Member, member_with_pin_timeout, put_keys, summary};
use super::*;

/// More than the dispatcher matches in one step.
const KEYS: usize = 2500;

/// Deletes many keys at revision 3 and writes another one at revision 4. The dispatcher has not matched them.
fn delete_keys(pin_timeout: Duration) -> (Member, WatchableStore, WatchStream) {
    let mut member = member_with_pin_timeout(pin_timeout);
    put_keys(
        &mut member.writer,
        (0..KEYS).map(|number| format!("a{number:04}")),
    );
    let options = Options {
        commit_events: 3,
        ..Options::default()
    };
    let watchable = WatchableStore::with_source(Arc::new(member.store.clone()), options);
    let mut stream = watchable.stream(StreamOptions::default());
    stream.create(range("a", "c")).unwrap();
    member.writer.begin().delete_range("a", "b", false).unwrap();
    member.writer.begin().put("b", "1", 0);
    (member, watchable, stream)
}

/// Compacts the store. The result is available when the old revisions are removed.
fn compact(Member { store, writer, .. }: &mut Member, revision: i64) -> oneshot::Receiver<()> {
    writer.compact(revision).unwrap();
    writer.set_applied(b"1");
    store.flush().unwrap();
    let (sender, receiver) = oneshot::channel();
    store.on_compacted(revision, Box::new(move || sender.send(()).unwrap()));
    receiver
}

async fn wait_for(removed: oneshot::Receiver<()>) {
    let removed = tokio::time::timeout(Duration::from_secs(60), removed);
    removed.await.unwrap().unwrap();
}

async fn expect_all_events(stream: &mut WatchStream) {
    match Decoded::of(stream.next().await) {
        Decoded::Events {
            revision, events, ..
        } => {
            assert_eq!((revision, events.len()), (3, KEYS));
            assert!(events.iter().all(|event| event.kind == EventKind::Delete));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(summary(stream).await, "0@4: b=1");
}

#[tokio::test]
async fn compaction_waits_for_unread_deletions() {
    let (mut member, watchable, mut stream) = delete_keys(Duration::from_secs(3600));
    assert!(watchable.core.match_step(), "there are more parts");
    let removed = compact(&mut member, 4);
    watchable.match_pending();
    expect_all_events(&mut stream).await;
    // The stream still exists, but does not need the old revisions any more.
    wait_for(removed).await;
}

#[tokio::test]
async fn compaction_does_not_wait_for_cancelled_watches() {
    let (mut member, watchable, mut stream) = delete_keys(Duration::from_secs(3600));
    watchable.match_pending();
    let removed = compact(&mut member, 4);
    stream.cancel(0).unwrap();
    let next = std::future::poll_fn(|cx| Poll::Ready(stream.poll_next(cx))).await;
    assert!(next.is_pending());
    wait_for(removed).await;
}

#[tokio::test]
async fn unread_stream_delays_compaction_only_until_the_timeout() {
    let (mut member, watchable, mut stream) = delete_keys(Duration::ZERO);
    watchable.match_pending();
    wait_for(compact(&mut member, 4)).await;
    assert_eq!(summary(&mut stream).await, "0 compacted 4");
}

#[tokio::test]
async fn new_watch_cannot_start_at_a_pinned_compacted_revision() {
    let (mut member, watchable, mut stream) = delete_keys(Duration::from_secs(3600));
    watchable.match_pending();
    let removed = compact(&mut member, 4);
    let mut new_stream = watchable.stream(StreamOptions::default());
    new_stream.create(from(3, range("a", "c"))).unwrap();
    assert_eq!(summary(&mut new_stream).await, "0 compacted 4");
    expect_all_events(&mut stream).await;
    wait_for(removed).await;
}

#[tokio::test]
async fn compaction_waits_until_commits_are_matched() {
    let mut member = member_with_pin_timeout(Duration::from_secs(3600));
    let watchable = WatchableStore::with_source(Arc::new(member.store.clone()), Options::default());
    let mut stream = watchable.stream(StreamOptions::default());
    stream.create(on("a")).unwrap();
    for value in ["1", "2", "3"] {
        member.writer.begin().put("a", value, 0);
    }
    let removed = compact(&mut member, 4);
    watchable.match_pending();
    assert_eq!(summary(&mut stream).await, "0@4: a=1 a=2 a=3");
    wait_for(removed).await;
}

#[tokio::test]
async fn a_synced_watch_gets_the_previous_values_of_a_compacted_deletion() {
    // The commit is cached, too large to be matched at once, or evicted.
    for (commit_events, ring_bytes) in [(KEYS, 1 << 30), (3, 1 << 30), (KEYS, 1)] {
        let mut member = member_with_pin_timeout(Duration::from_secs(3600));
        put_keys(
            &mut member.writer,
            (0..KEYS).map(|number| format!("a{number:04}")),
        );
        let options = Options {
            commit_events,
            ring_bytes,
            ..Options::default()
        };
        let watchable = WatchableStore::with_source(Arc::new(member.store.clone()), options);
        let mut stream = watchable.stream(StreamOptions::default());
        stream.create(with_prev(range("a", "b"))).unwrap();
        member.writer.begin().delete_range("a", "b", false).unwrap();
        member.writer.begin().put("other", "", 0);
        let removed = compact(&mut member, 3);
        watchable.match_pending();
        let Decoded::Events { events, .. } = Decoded::of(stream.next().await) else {
            panic!("no events");
        };
        assert_eq!(
            events.iter().filter(|event| event.prev.is_some()).count(),
            KEYS
        );
        let next = std::future::poll_fn(|cx| Poll::Ready(stream.poll_next(cx))).await;
        assert!(next.is_pending());
        wait_for(removed).await;
    }
}
