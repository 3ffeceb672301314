//! The latest responses of a watch that several clients of the proxy share.
//!
//! The task of the shared watch pushes each response from the member. The responses are numbered,
//! and each client reads them at its own pace: it finds its first number with
//! [`RecentResponses::position_of`], and then calls [`RecentResponses::wait`] for each.
//!
//! Guarantees: the memory is limited. A response is dropped when there is no space for it, whether
//! or not all clients have read it. A client that has missed responses learns that.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use metastore_proto::etcdserverpb::WatchResponse;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;

/// Maximum size of the responses of one shared watch.
const MAX_BYTES: usize = 4 << 20;
/// Maximum size of the responses of all shared watches.
const MAX_TOTAL_BYTES: usize = 128 << 20;
/// After this time a response is dropped. Otherwise watches that get no more events could keep all
/// the memory.
pub(super) const MAX_AGE: Duration = Duration::from_secs(10);
/// Memory for a response besides its encoded size.
pub(super) const ENTRY_BYTES: usize = 256;

/// The size of the responses of all shared watches.
#[derive(Default)]
pub(super) struct TotalBytes(AtomicUsize);

pub(super) struct RecentResponses {
    state: Mutex<ResponseBuffer>,
    /// Wakes the clients when a response is added or the watch ends.
    changes: watch::Sender<()>,
    total: Arc<TotalBytes>,
}

struct ResponseBuffer {
    entries: VecDeque<BufferedResponse>,
    /// The number of the first entry. Entries are numbered from 0.
    first: u64,
    /// All events from this revision on are, or will be, among the entries.
    start: i64,
    bytes: usize,
    has_ended: bool,
}

struct BufferedResponse {
    response: Arc<WatchResponse>,
    /// The first revision that the response does not cover.
    next_revision: i64,
    bytes: usize,
    added: Instant,
}

impl BufferedResponse {
    /// Returns the size of the response if it exceeds [`MAX_BYTES`] alone, and otherwise 0.
    ///
    /// Such a response does not count towards that limit while it is the oldest one. Otherwise it
    /// would be dropped at once, and even the fastest client would have to ask the member again,
    /// which may have compacted the events.
    fn oversized_bytes(&self) -> usize {
        if self.bytes > MAX_BYTES {
            self.bytes
        } else {
            0
        }
    }
}

impl RecentResponses {
    /// Creates an empty buffer for a watch that begins at the revision `start`.
    pub(super) fn new(start: i64, total: Arc<TotalBytes>) -> Self {
        Self {
            state: Mutex::new(ResponseBuffer {
                entries: VecDeque::new(),
                first: 0,
                start,
                bytes: 0,
                has_ended: false,
            }),
            changes: watch::Sender::new(()),
            total,
        }
    }

    /// Adds a response, after which the watch continues with `next_revision`.
    pub(super) fn push(&self, response: WatchResponse, next_revision: i64) {
        let bytes = response.encoded_len() + ENTRY_BYTES;
        self.total.0.fetch_add(bytes, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.bytes += bytes;
        state.entries.push_back(BufferedResponse {
            response: Arc::new(response),
            next_revision,
            bytes,
            added: Instant::now(),
        });

        self.trim(&mut state);
        drop(state);
        self.changes.send_replace(());
    }

    pub(super) fn drop_old(&self) {
        self.trim(&mut self.state.lock());
    }

    /// Drops the oldest responses as long as they are too old, or this watch or all watches
    /// together use too much memory.
    fn trim(&self, state: &mut ResponseBuffer) {
        let total = &self.total.0;
        while let Some(oldest) = state.entries.front()
            && (oldest.added.elapsed() >= MAX_AGE
                || state.bytes - oldest.oversized_bytes() > MAX_BYTES
                || total.load(Ordering::Relaxed) > MAX_TOTAL_BYTES)
        {
            total.fetch_sub(oldest.bytes, Ordering::Relaxed);
            state.bytes -= oldest.bytes;
            state.start = oldest.next_revision;
            state.first += 1;
            state.entries.pop_front();
        }
    }

    /// Records that the watch has ended, so that no response will be added any more.
    pub(super) fn end(&self) {
        self.state.lock().has_ended = true;
        self.changes.send_replace(());
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    /// Returns the number of the first entry for a client that has received all events before
    /// `revision`. Returns `None` if events that the client needs were dropped, or if the watch has
    /// ended.
    pub(super) fn position_of(&self, revision: i64) -> Option<u64> {
        let state = self.state.lock();
        if state.has_ended || revision < state.start {
            return None;
        }
        let received = |entry: &BufferedResponse| entry.next_revision <= revision;
        Some(state.first + state.entries.partition_point(received) as u64)
    }

    /// Waits for the entry with this number. Returns `None` if the entry was dropped, or if the
    /// watch has ended before it.
    pub(super) async fn wait(&self, number: u64) -> Option<Arc<WatchResponse>> {
        let mut changes = self.changes.subscribe();
        loop {
            {
                let state = self.state.lock();
                let index = usize::try_from(number.checked_sub(state.first)?).ok()?;
                if let Some(entry) = state.entries.get(index) {
                    return Some(entry.response.clone());
                }
                if state.has_ended {
                    return None;
                }
            }
            changes.changed().await.ok()?;
        }
    }
}

impl Drop for RecentResponses {
    fn drop(&mut self) {
        let bytes = self.state.get_mut().bytes;
        self.total.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use metastore_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn response(revision: i64, value_bytes: usize) -> WatchResponse {
        let kv = KeyValue {
            mod_revision: revision,
            value: vec![0; value_bytes].into(),
            ..KeyValue::default()
        };
        WatchResponse {
            events: vec![Event {
                kv: Some(kv),
                ..Event::default()
            }],
            ..WatchResponse::default()
        }
    }

    fn filled(revisions: std::ops::Range<i64>, value_bytes: usize) -> RecentResponses {
        let recent = RecentResponses::new(revisions.start, Arc::default());
        for revision in revisions {
            recent.push(response(revision, value_bytes), revision + 1);
        }
        recent
    }

    async fn revision_at(recent: &RecentResponses, number: u64) -> Option<i64> {
        let response = recent.wait(number).await?;
        response.events[0].kv.as_ref().map(|kv| kv.mod_revision)
    }

    #[tokio::test]
    async fn clients_start_after_their_last_event() {
        let recent = filled(5..8, 1);
        assert_eq!(recent.position_of(4), None);
        for revision in 5..8 {
            let number = recent.position_of(revision).expect("present");
            assert_eq!(revision_at(&recent, number).await, Some(revision));
        }
        let next = recent.position_of(8).expect("not yet present");
        assert!(recent.wait(next).now_or_never().is_none());
        let (revision, ()) = tokio::join!(revision_at(&recent, next), async {
            recent.push(response(9, 1), 10);
        });
        assert_eq!(revision, Some(9));
    }

    #[tokio::test]
    async fn old_responses_are_dropped_and_missed() {
        let recent = filled(1..21, 1 << 20);
        assert_eq!(recent.wait(0).await, None);
        assert_eq!(recent.position_of(1), None);
        let number = recent.position_of(20).expect("the latest one");
        assert_eq!(revision_at(&recent, number).await, Some(20));
        let total = recent.total.clone();
        assert!((1..=MAX_BYTES).contains(&total.0.load(Ordering::Relaxed)));
        drop(recent);
        assert_eq!(total.0.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_huge_response_stays_until_later_ones_fill_the_buffer() {
        let recent = filled(1..2, 2 * MAX_BYTES);
        recent.push(response(2, 1), 3);
        assert_eq!(revision_at(&recent, 0).await, Some(1));
        recent.push(response(3, 2 * MAX_BYTES), 4);
        assert_eq!(
            (recent.position_of(2), recent.position_of(3)),
            (None, Some(2))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_without_events_uses_no_memory() {
        let recent = filled(1..3, 1);
        tokio::time::advance(MAX_AGE).await;
        recent.drop_old();
        assert_eq!(recent.total.0.load(Ordering::Relaxed), 0);
        assert_eq!(
            (recent.position_of(2), recent.position_of(3)),
            (None, Some(2))
        );
    }

    #[tokio::test]
    async fn all_watches_together_are_limited() {
        let total: Arc<TotalBytes> = Arc::default();
        total.0.store(MAX_TOTAL_BYTES, Ordering::Relaxed);
        let recent = RecentResponses::new(1, total);
        recent.push(response(1, 1), 2);
        assert_eq!(
            (recent.position_of(1), recent.position_of(2)),
            (None, Some(1))
        );
    }

    #[tokio::test]
    async fn the_end_wakes_waiting_clients() {
        let recent = filled(1..2, 1);
        let (response, ()) = tokio::join!(recent.wait(1), async { recent.end() });
        assert_eq!(response, None);
        assert_eq!(recent.position_of(2), None);
    }
}
