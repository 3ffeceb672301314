//! The progress notifications of a watch stream, which tell the client up to which revision it has
//! received all events. A watch with `progress_notify` gets one after each interval without events.
//! A progress request of the client gets one for all watches. This follows `progressIfSync` in
//! etcd's `server/storage/mvcc/watchable_store.go` and the ticker in `v3rpc/watch.go`.
//!
//! The revision in a notification is never 0, is lower than that of any undelivered event, and is
//! never lower than one that any watch of the stream has reported. A request is answered as soon as
//! all watches of the stream have reached its revision. Several pending requests get one
//! notification.
//!
//! A revision is *matched* when the member's dispatcher has told all streams whether it has events
//! for them, by adding a *mark* to their queues. A watch is *synced* if it has caught up and
//! follows that queue, and *unsynced* as long as it reads older revisions.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use super::WatchStream;
use super::cache_progress::CacheProgress;
use crate::response::{ALL_WATCHES, WatchResponse};
use crate::revision_queue::QueueHead;
use crate::watches::{Mode, WatchKey};

const MIN_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct ProgressReporter {
    /// The client's progress requests that are not answered yet.
    requested: Option<ProgressRequest>,
    /// The greatest revision in any response so far.
    last_sent: i64,
    /// The dispatcher wakes the stream when this revision is matched.
    wake_revision: i64,
    /// Watches that were created with a start revision in the future. No notification is sent for
    /// them, or for the whole stream, before that revision is reached.
    future: Vec<WatchKey>,
    /// Watches that need a progress notification now.
    due: VecDeque<WatchKey>,
    ticker: Ticker,
    /// The state for early notifications, if the client may be a watch cache of kube-apiserver.
    pub(super) cache: Option<Box<CacheProgress>>,
}

/// The store's revision at the first and at the last pending request.
#[derive(Debug, Clone, Copy)]
struct ProgressRequest {
    first: i64,
    last: i64,
}

/// The timer for watches with progress notifications. Its intervals start at the creation of the
/// stream.
#[derive(Debug)]
struct Ticker {
    started: Instant,
    period: Duration,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl ProgressReporter {
    pub(super) fn new(interval: Duration) -> Self {
        let interval = interval.max(MIN_INTERVAL);
        let jitter = rand::random_range(Duration::ZERO..interval / 10);
        Self {
            requested: None,
            last_sent: 0,
            wake_revision: 0,
            future: Vec::new(),
            due: VecDeque::new(),
            ticker: Ticker {
                started: Instant::now(),
                period: interval + jitter,
                sleep: None,
            },
            cache: None,
        }
    }

    pub(super) fn start_ticker(&mut self) {
        self.ticker.start();
    }

    pub(super) fn add_future_watch(&mut self, key: WatchKey) {
        self.future.push(key);
    }

    /// Records a revision that was sent to the client. Later notifications for all watches must not
    /// be lower.
    pub(super) fn record_sent_revision(&mut self, revision: i64) {
        self.last_sent = self.last_sent.max(revision);
    }

    pub(super) fn request(&mut self, revision: i64) {
        let first = self.requested.map_or(revision, |requested| requested.first);
        self.requested = Some(ProgressRequest {
            first,
            last: revision,
        });
    }
}

impl Ticker {
    fn start(&mut self) {
        if self.sleep.is_none() {
            let periods = self.started.elapsed().as_nanos() / self.period.as_nanos() + 1;
            let next = self.period * u32::try_from(periods).unwrap_or(u32::MAX);
            self.sleep = Some(Box::pin(tokio::time::sleep_until(self.started + next)));
        }
    }

    /// Returns whether an interval has passed. Otherwise the task is woken at its end.
    fn tick(&mut self, cx: &mut Context<'_>) -> bool {
        let mut has_elapsed = false;
        while let Some(sleep) = &mut self.sleep {
            if sleep.as_mut().poll(cx) == Poll::Pending {
                break;
            }
            has_elapsed = true;
            self.sleep = None;
            self.start();
        }
        has_elapsed
    }
}

impl WatchStream {
    /// Returns a progress notification if one is due. The caller must have delivered the whole
    /// current batch of events.
    pub(super) fn next_progress_notification(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Option<WatchResponse> {
        if self.progress.ticker.tick(cx) {
            self.mark_watches_due();
        }
        if self.progress.cache.is_some() {
            self.request_cache_progress(cx);
        }

        if self.progress.due.is_empty() && self.progress.requested.is_none() {
            return None;
        }

        let live = self.synced_revision();
        // A watch that is unsynced, or has not reached its start revision, gets no notification in
        // this interval. `future_start` is 0 unless the watch was created for a future revision,
        // and `next` is the first revision that it needs.
        while let Some(key) = self.progress.due.pop_front() {
            if let Some(watch) = self.watches.get_mut(key)
                && watch.mode == Mode::Synced
                && watch.future_start <= live
            {
                let watch_id = watch.id;
                // A watch that has just caught up can be ahead of the others.
                let revision = live.max(watch.next - 1);
                watch.record_progress(revision);
                self.progress.record_sent_revision(revision);
                return Some(WatchResponse::Progress { watch_id, revision });
            }
        }

        self.answer_request(live)
    }

    /// After an interval, selects the watches that have received no events in it.
    fn mark_watches_due(&mut self) {
        let due = &mut self.progress.due;
        due.clear();
        for (key, watch) in self.watches.iter_mut() {
            // `progress_due` is `None` for a watch that has not asked for notifications. It is set
            // here for the next interval, and a response with events clears it.
            if let Some(is_due) = &mut watch.progress_due {
                if *is_due {
                    due.push_back(key);
                }
                *is_due = true;
            }
        }
    }

    /// Returns the notification for the pending requests, if all watches have reached their
    /// revision. `live` is the revision that the synced watches have reached.
    fn answer_request(&mut self, live: i64) -> Option<WatchResponse> {
        let requested = self.progress.requested?;
        if self.watches.synced() + self.watches.unsynced() == 0 {
            // As in etcd, a stream without watches sends no notification.
            self.progress.requested = None;
            return None;
        }

        // The notification has the revision of the watch that is furthest behind.
        let mut revision = if self.watches.synced() > 0 {
            live
        } else {
            i64::MAX
        };
        if self.watches.unsynced() > 0 {
            for (_, watch) in self
                .watches
                .iter()
                .filter(|(_, watch)| watch.mode == Mode::Unsynced)
            {
                revision = revision.min(watch.next - 1);
            }
        }

        // The request stays pending if the revision is below that of the oldest request, below one
        // that was already sent, or below the start revision of a watch.
        if revision < requested.first.max(self.progress.last_sent)
            || self.latest_future(revision).is_some()
        {
            return None;
        }

        self.progress.record_sent_revision(revision);
        // Only the assertions about the order of events read what `record_progress` stores. A
        // release build skips it, because a request must not take time for each watch.
        if cfg!(debug_assertions) {
            for (_, watch) in self.watches.iter_mut() {
                watch.record_progress(revision);
            }
        }

        // A later request that this revision does not answer stays pending.
        self.progress.requested = (revision < requested.last).then_some(ProgressRequest {
            first: requested.last,
            last: requested.last,
        });
        Some(WatchResponse::Progress {
            watch_id: ALL_WATCHES,
            revision,
        })
    }

    /// Returns the greatest start revision of the watches that were created for a future revision,
    /// if it is above `revision`. Also forgets those that were cancelled.
    fn latest_future(&mut self, revision: i64) -> Option<i64> {
        let watches = &self.watches;
        let mut latest = 0;
        self.progress.future.retain(|key| {
            let watch = watches.get(*key);
            latest = latest.max(watch.map_or(0, |watch| watch.future_start));
            watch.is_some()
        });
        (latest > revision).then_some(latest)
    }

    /// Returns the revision up to which the synced watches have received all events. The caller
    /// must have delivered the whole current batch.
    fn synced_revision(&self) -> i64 {
        // The synced watches have everything before the first revision that still waits for them:
        // in `pending_revisions`, which the stream has already taken from its queue, or else in the
        // queue. If none waits, they have all that is matched, or all that their batches have
        // covered (`consumed`) if that is more.
        //
        // `matched` is read before the queue, because the dispatcher updates the queue first. In
        // the other order, a revision could be matched in between, and be reported before its
        // events.
        let matched = self.core.matched();
        if let Some(mark) = self.pending_revisions.front() {
            return mark - 1;
        }
        match self.queue.next() {
            QueueHead::Mark(mark) => mark - 1,
            QueueHead::Unlisted(span) => span.first - 1,
            QueueHead::Nothing => matched.max(self.consumed),
        }
    }

    /// Lets the dispatcher wake the stream when a pending request can be answered. Without a
    /// request, the stream may still need the next revision for an early notification to
    /// kube-apiserver. Returns true if the task can sleep, and false if that revision is already
    /// matched.
    pub(super) fn wait_for_progress(&mut self) -> bool {
        let Some(requested) = self.progress.requested else {
            let cache = self.progress.cache.as_ref();
            let awaited = cache.and_then(|cache| cache.awaited_revision());
            return awaited.is_none_or(|revision| {
                revision > self.core.matched() && self.wake_when_matched(revision)
            });
        };

        let matched = self.core.matched();
        let minimum = requested.first.max(self.progress.last_sent);
        let target = self.latest_future(matched).unwrap_or(0).max(minimum);
        if target <= matched {
            // The dispatcher will not wake the stream for this revision any more. If commits are
            // being read from the store, the end of that read wakes it. Otherwise the revision was
            // matched just now, and the caller must try again.
            return self.fetch.is_some();
        }
        self.wake_when_matched(target)
    }

    /// Lets the dispatcher wake the stream when `revision` is matched. Returns false if that has
    /// happened meanwhile.
    fn wake_when_matched(&mut self, revision: i64) -> bool {
        // The dispatcher already has this request.
        if revision == self.progress.wake_revision {
            return true;
        }
        self.progress.wake_revision = revision;
        self.core.wake_when_matched(revision, &self.queue)
    }
}
