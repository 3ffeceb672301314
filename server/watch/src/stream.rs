//! A watch stream: the watches of one client. The API creates one for each call of `Watch`, passes
//! it the client's requests, and polls it for responses. This file manages the watches; the
//! submodules build batches of events, deliver them, and report progress.
//!
//! A watch receives all events of its range exactly once and in order. A revision is never split,
//! except into fragments. Nothing is read before the client needs it, so a client that does not
//! read never blocks others, and has at most one bounded response in memory. A watch has no queue
//! of events; it only knows the revision that it has reached.
//!
//! A watch is synced or unsynced. The synced watches of a stream advance together: the member's
//! *dispatcher* lists the revisions with events for the stream, and the stream assigns their
//! changes to the watches. An unsynced watch reads *commits*, the changes of one revision each,
//! from its own position until it has caught up. It reads them from the store, or from the *ring*,
//! the dispatcher's cache of the newest commits. A *batch* is the bounded number of commits that
//! the stream has read and is delivering.

mod batching;
mod cache_progress;
mod delivery;
mod progress;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use metastore_proto::etcdserverpb::WatchCreateRequest;

use self::batching::{FetchStep, PastFetch};
pub use self::cache_progress::{CacheSlot, RevisionReads};
use self::delivery::Fragments;
use self::progress::ProgressReporter;
use crate::event_batch::{EventBatch, WatcherSet};
use crate::event_source::Commit;
use crate::key_range::{KeyRange, decode_key_range};
use crate::options::StreamOptions;
use crate::registry::StreamId;
use crate::response::{Cancelled, CreateError, Created, WatchResponse};
use crate::revision_queue::{QueueHead, RevisionQueue};
use crate::watchable_store::{Dispatcher, PendingRead, WatchableStore};
use crate::watcher_group::{SetId, WatcherGroup};
use crate::watches::{Filters, Mode, Watch, WatchKey, WatchTable};

/// Maximum number of batches without a response that are processed before other tasks can run.
const MAX_BATCHES_PER_POLL: usize = 32;

/// The watches of one client and their pending responses. Dropping it cancels them.
pub struct WatchStream {
    core: Arc<Dispatcher>,
    id: StreamId,
    /// The revisions that the dispatcher has listed for this stream.
    queue: Arc<RevisionQueue>,
    options: StreamOptions,
    watches: WatchTable,
    /// The watches by their range. Those with the same range form a watcher set.
    group: WatcherGroup<WatcherSet>,
    /// The number of watcher sets that the stream has ever created.
    sets_created: u64,
    /// Revisions from the queue that are not in a batch yet.
    pending_revisions: VecDeque<i64>,
    /// The batches of the synced watches have covered all revisions up to this one.
    consumed: i64,
    /// The unsynced watches in the order in which they are served. It can contain watches that are
    /// no longer unsynced.
    unsynced: VecDeque<WatchKey>,
    /// Whether the last attempt to build a batch tried the unsynced watches first. Synced and
    /// unsynced watches take turns.
    unsynced_first: bool,
    /// Whether the synced watches wait for commits from the store.
    is_synced_waiting: bool,
    batch: EventBatch,
    /// Whether the stream has got a permit for large batches, because the client is behind.
    has_large_batches: bool,
    /// Whether few of the commits in the last batch of the unsynced watches had changes for them.
    /// They then look up only their own changes in the store.
    is_sparse: bool,
    /// The rest of a response that is being sent in fragments.
    fragments: Option<Fragments>,
    /// The read that loads the previous key-values for the next watch of the batch.
    prevs: Option<PendingRead<()>>,
    /// The read of commits from the store, if one is in progress or waits to be used.
    fetch: Option<PastFetch>,
    /// The responses that end a watch, because it is compacted or the store has failed. They are
    /// sent first.
    end_responses: VecDeque<WatchResponse>,
    progress: ProgressReporter,
    /// A reusable buffer for the commits of a batch.
    scratch: Vec<Arc<Commit>>,
}

impl WatchableStore {
    /// Creates a stream without watches, for one call of `Watch`.
    pub fn stream(&self, options: StreamOptions) -> WatchStream {
        WatchStream::new(self.core.clone(), options)
    }
}

impl WatchStream {
    fn new(core: Arc<Dispatcher>, options: StreamOptions) -> Self {
        let queue = Arc::<RevisionQueue>::default();
        Self {
            id: core.add_stream(queue.clone()),
            progress: ProgressReporter::new(options.progress_interval),
            core,
            queue,
            options,
            watches: WatchTable::default(),
            group: WatcherGroup::default(),
            sets_created: 0,
            pending_revisions: VecDeque::new(),
            consumed: 0,
            unsynced: VecDeque::new(),
            unsynced_first: false,
            is_synced_waiting: false,
            batch: EventBatch::default(),
            has_large_batches: false,
            is_sparse: true,
            fragments: None,
            prevs: None,
            fetch: None,
            end_responses: VecDeque::new(),
            scratch: Vec::new(),
        }
    }

    /// Creates a watch. Its start revision can be in the past or in the future. The caller must
    /// send the result before any later response.
    ///
    /// # Errors
    /// See [`CreateError`]. The stream is unchanged.
    pub fn create(&mut self, request: WatchCreateRequest) -> Result<Created, CreateError> {
        let start = request.start_revision;
        if start < 0 {
            return Err(CreateError::Compacted);
        }
        let range =
            decode_key_range(&request.key, &request.range_end).ok_or(CreateError::EmptyRange)?;
        let id = self.watches.assign_id(request.watch_id)?;

        if request.prev_kv {
            self.queue.keep_prev_kvs();
        }
        let set_id = self.find_or_add_set(range);
        // The revision is read after the range is registered, so that the dispatcher reports all
        // later commits.
        let revision = self.core.source.revision();
        // The start revision 0 asks for the events after the current revision.
        let (mode, next) = match start {
            0 => (Mode::Synced, revision + 1),
            start if start > revision => (Mode::Synced, start),
            start => (Mode::Unsynced, start),
        };
        let future_start = if start > revision { start } else { 0 };

        let key = self.watches.insert(Watch {
            id,
            set_id,
            set_index: 0,
            mode,
            next,
            reported: next - 1,
            future_start,
            prev_kv: request.prev_kv,
            filters: Filters::of(&request),
            fragment: request.fragment,
            progress_due: request.progress_notify.then_some(true),
        });
        self.enter_set(key, set_id);

        if mode == Mode::Unsynced {
            self.unsynced.push_back(key);
        }
        if future_start > 0 {
            self.progress.add_future_watch(key);
        }
        if request.progress_notify {
            self.progress.start_ticker();
        }

        // A stream gets the early progress notifications for a watch cache of kube-apiserver only
        // as long as it has a single watch.
        self.progress.cache = None;
        self.progress.record_sent_revision(revision);
        self.update_counters();
        Ok(Created {
            watch_id: id,
            revision,
        })
    }

    /// Cancels a watch, which has no further responses. Returns `None` if it does not exist; etcd
    /// sends no response then.
    pub fn cancel(&mut self, watch_id: i64) -> Option<Cancelled> {
        let key = self.watches.find(watch_id)?;
        self.remove(key);
        self.end_responses
            .retain(|response| response.watch_id() != watch_id);
        self.update_counters();
        Some(Cancelled {
            watch_id,
            revision: self.core.source.revision(),
        })
    }

    /// Cancels all watches for which `keep` returns false. They have no further responses. `keep`
    /// receives key and end as in a create request. The API calls this after permissions have
    /// changed.
    pub fn retain(&mut self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Vec<Cancelled> {
        let active = self
            .watches
            .iter()
            .filter(|(_, watch)| watch.mode != Mode::Compacted);
        let rejected = active.filter(|(_, watch)| {
            let range = self.group.range(watch.set_id);
            range.is_some_and(|range| !keep(&range.from, range.to.encode()))
        });
        let rejected: Vec<i64> = rejected.map(|(_, watch)| watch.id).collect();
        rejected
            .into_iter()
            .filter_map(|id| self.cancel(id))
            .collect()
    }

    /// Requests a progress notification for all watches. It is sent when they have received all
    /// events up to the current revision. Several pending requests share one notification. Without
    /// watches there is none.
    pub fn request_progress(&mut self) {
        if self.watches.synced() + self.watches.unsynced() > 0 {
            self.progress.request(self.core.source.revision());
        }
    }

    /// Returns the newest revision for response headers.
    pub fn revision(&self) -> i64 {
        self.core.source.revision()
    }

    pub fn watches(&self) -> usize {
        self.watches.len()
    }

    /// Returns whether there is probably a response that [`WatchStream::next`] returns immediately.
    pub fn has_responses(&self) -> bool {
        !self.end_responses.is_empty()
            || self.fragments.is_some()
            || self.batch.next_watch().is_some()
    }

    /// Returns the next response. The future can be dropped without losing responses. Must be
    /// awaited in a tokio runtime.
    pub async fn next(&mut self) -> WatchResponse {
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Does the same as [`WatchStream::next`]. If it returns pending, the task is woken when there
    /// may be a response.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<WatchResponse> {
        for _ in 0..MAX_BATCHES_PER_POLL {
            if let Some(response) = self.end_responses.pop_front() {
                return Poll::Ready(response);
            }

            match self.poll_next_response(cx) {
                Poll::Ready(Some(response)) => return Poll::Ready(response),
                // A watch whose previous values are unreadable has just been cancelled.
                Poll::Ready(None) if !self.end_responses.is_empty() => continue,
                Poll::Ready(None) => {}
                Poll::Pending => return Poll::Pending,
            }

            if let Some(response) = self.next_progress_notification(cx) {
                return Poll::Ready(response);
            }

            let step = self.prepare_batch(cx);
            self.update_counters();
            if step != FetchStep::Progressed && self.register_waker(cx) {
                return Poll::Pending;
            }
        }

        // The stream has more work, but lets other tasks run first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Registers the task to be woken for new revisions, for the end of a read, and for progress
    /// that it must report. Returns true if the task can sleep, and false if there is already
    /// something to do.
    fn register_waker(&mut self, cx: &mut Context<'_>) -> bool {
        if self.watches.synced() > 0 {
            let next = self.queue.register(cx.waker());
            // Queued revisions are no work yet if the synced watches wait for a read of the store.
            if next != QueueHead::Nothing && !self.is_synced_waiting {
                return false;
            }
        }
        // Each call returns true if it has nothing for the stream to do now: the first for a read
        // of commits from the store, and the second for a progress notification.
        self.poll_fetch(cx) && self.wait_for_progress()
    }

    /// Returns the watcher set of a range. A new set is registered with the dispatcher.
    fn find_or_add_set(&mut self, range: KeyRange) -> SetId {
        self.group.find(&range).unwrap_or_else(|| {
            self.sets_created += 1;
            self.core.add_range(self.id, range.clone());
            let set = WatcherSet::new(self.sets_created);
            self.group.insert(range, set)
        })
    }

    fn enter_set(&mut self, key: WatchKey, set_id: SetId) {
        let Some(set) = self.group.get_mut(set_id) else {
            return;
        };
        if let Some(watch) = self.watches.get_mut(key) {
            watch.set_index = u32::try_from(set.watches.len()).expect("fewer watches than 2^32");
            set.watches.push(key);
        }
    }

    /// Removes a watch from its watcher set. An empty set is removed, also from the dispatcher.
    fn leave_set(&mut self, key: WatchKey) {
        let Some(&Watch {
            set_id, set_index, ..
        }) = self.watches.get(key)
        else {
            return;
        };
        let Some(set) = self.group.get_mut(set_id) else {
            return;
        };

        set.watches.swap_remove(set_index as usize);
        if let Some(moved) = set.watches.get(set_index as usize)
            && let Some(moved) = self.watches.get_mut(*moved)
        {
            moved.set_index = set_index;
        }

        if set.watches.is_empty()
            && let Some(range) = self.group.remove(set_id)
        {
            self.core.remove_range(self.id, &range);
        }
    }

    fn remove(&mut self, key: WatchKey) {
        let Some(mode) = self.watches.get(key).map(|watch| watch.mode) else {
            return;
        };
        // A compacted watch has left its set already.
        if mode != Mode::Compacted {
            self.leave_set(key);
        }
        if self
            .fragments
            .as_ref()
            .is_some_and(|fragments| fragments.watch == key)
        {
            self.fragments = None;
        }
        self.watches.remove(key);
    }

    fn update_counters(&self) {
        let counters = &self.queue.counters;
        let watches = &self.watches;
        for (count, number) in [
            (&counters.watchers, watches.len()),
            (&counters.live, watches.synced()),
            (&counters.unsynced, watches.unsynced()),
        ] {
            count.store(number as i64, Ordering::Relaxed);
        }
    }

    /// Changes the metric of pending events. Only this stream writes it, so no atomic addition is
    /// needed.
    fn tally_pending(&self, events: i64) {
        let pending = &self.queue.counters.pending;
        pending.store(pending.load(Ordering::Relaxed) + events, Ordering::Relaxed);
    }

    fn tally_events(&self, events: usize) {
        let counter = &self.queue.counters.events;
        counter.store(
            counter.load(Ordering::Relaxed) + events as u64,
            Ordering::Relaxed,
        );
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.release_large_batches();
        let events = self.queue.counters.events.load(Ordering::Relaxed);
        self.core
            .remove_stream(self.id, self.group.ranges(), events);
    }
}

impl fmt::Debug for WatchStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream")
            .field("watches", &self.watches.len())
            .field("lagging", &self.watches.unsynced())
            .finish_non_exhaustive()
    }
}
