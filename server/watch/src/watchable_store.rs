//! The dispatcher, which follows the store's commits for all watch streams of a member (etcd:
//! `watchableStore`). A commit is all changes of one revision.
//!
//! After each commit, the thread that applies the log only wakes the dispatcher's task. That task
//! *matches* the new commits: it compares their keys with the watched ranges, adds the revisions to
//! the queues of the streams concerned, and wakes these. It also puts the commits into the *ring*,
//! a cache from which the streams read their events. Streams that are behind read from the store
//! through the dispatcher.
//!
//! Applying the log costs one atomic load per commit, and one wake-up if there are watches. Each
//! change is matched once. A *pin* keeps compactions from removing the commits that are not matched
//! yet, unless matching takes too long. A *large* commit has too many changes to be read at once,
//! and is matched in parts.

mod large_commit;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering, fence};
use std::sync::{Arc, Weak};
use std::task::Waker;

use metastore_mvcc::{EventLimits, Revision, Store};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;

use self::large_commit::SharedCommits;
use crate::event_source::{Commit, EventSource, PastCommits, PastReadError, check_compaction};
use crate::key_range::KeyRange;
use crate::large_batches::LargeBatchPermits;
use crate::options::Options;
use crate::registry::{Registry, StreamId};
use crate::revision_queue::{RevisionQueue, RevisionSpan};
use crate::ring::Ring;

/// Limits the events that are matched in one step, before other tasks can run.
const MATCH_BATCH_LIMITS: EventLimits = EventLimits {
    bytes: 1 << 20,
    events: 1000,
    revision_events: usize::MAX,
    with_prev: true,
    compacted: true,
};

/// All watches of a member. Cheap to clone.
#[derive(Clone)]
pub struct WatchableStore {
    pub(crate) core: Arc<Dispatcher>,
}

/// Sums over all streams.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub streams: i64,
    pub watchers: i64,
    /// Watches that have not caught up.
    pub slow_watchers: i64,
    /// Delivered events since the start.
    pub events: u64,
    /// Events that are matched with a watch and not delivered yet.
    pub pending_events: i64,
}

/// A read from the store in progress.
pub(crate) type PendingRead<T> = Pin<Box<dyn Future<Output = Result<T, PastReadError>> + Send>>;

/// Matches commits with the watched ranges, and notifies the streams. All streams share one
/// dispatcher.
pub(crate) struct Dispatcher {
    pub(crate) source: Arc<dyn EventSource>,
    ring: RwLock<Ring>,
    /// The queues of all streams are complete up to this revision.
    matched: AtomicI64,
    registry: Mutex<Registry>,
    /// This lock is held while commits are matched. If a large commit is being matched in parts, it
    /// contains the position of the next part.
    match_position: Mutex<Option<Revision>>,
    /// The number of changes above which a commit is large; see [`Options::commit_events`].
    pub(crate) commit_events: usize,
    /// The changes of large commits that streams have read, for other streams with the same ranges.
    shared_commits: Arc<SharedCommits>,
    notifier: Arc<CommitNotifier>,
    /// Limits the concurrent reads of the store; see [`Options::past_readers`].
    readers: Arc<Semaphore>,
    /// Limits the streams that get larger responses to catch up; see
    /// [`Options::large_batch_streams`].
    pub(crate) large_batches: LargeBatchPermits,
    /// Number of events that streams delivered before they were dropped.
    retired_events: AtomicU64,
    /// Number of progress requests that streams have made in place of kube-apiserver.
    pub(crate) early_requests: AtomicU64,
}

/// Wakes the dispatcher's task after a commit, if there are watches.
#[derive(Default)]
struct CommitNotifier {
    notify: Notify,
    has_watches: AtomicBool,
}

impl WatchableStore {
    /// Starts the dispatcher for a store. It must be called in a tokio runtime. The dispatcher's
    /// task exits when this value and all streams are dropped.
    pub fn new(store: Store) -> Self {
        Self::with_options(store, Options::default())
    }

    pub(crate) fn with_options(store: Store, options: Options) -> Self {
        let watchable = Self::with_source(Arc::new(store.clone()), options);
        store.on_commit(watchable.commit_callback());
        watchable.start();
        watchable
    }

    /// Creates the dispatcher without starting its task. Until `start` is called, commits are
    /// matched only by calls of `match_step`, as tests need it.
    pub(crate) fn with_source(source: Arc<dyn EventSource>, options: Options) -> Self {
        let revision = source.revision();
        let core = Dispatcher {
            ring: RwLock::new(Ring::new(revision + 1, options.ring_bytes)),
            matched: AtomicI64::new(revision),
            registry: Mutex::new(Registry::default()),
            match_position: Mutex::new(None),
            commit_events: options.commit_events,
            shared_commits: Arc::default(),
            notifier: Arc::default(),
            readers: Arc::new(Semaphore::new(options.past_readers.max(1))),
            large_batches: LargeBatchPermits::new(options.large_batch_streams),
            retired_events: AtomicU64::new(0),
            early_requests: AtomicU64::new(0),
            source,
        };

        Self {
            core: Arc::new(core),
        }
    }

    /// Returns the callback that the store calls after each commit, on the thread that applies the
    /// log.
    pub(crate) fn commit_callback(&self) -> Arc<dyn Fn(i64) + Send + Sync> {
        let notifier = self.core.notifier.clone();
        Arc::new(move |_| {
            // This fence pairs with the one in `add_range`: either this function sees the watch, or
            // the stream sees the new revision.
            fence(Ordering::SeqCst);
            if notifier.has_watches.load(Ordering::Relaxed) {
                notifier.notify.notify_one();
            }
        })
    }

    /// Starts the task that matches commits after each notification.
    pub(crate) fn start(&self) {
        let core = Arc::downgrade(&self.core);
        let notifier = self.core.notifier.clone();
        tokio::spawn(async move {
            loop {
                notifier.notify.notified().await;
                if !match_all(&core).await {
                    return;
                }
            }
        });
    }

    /// Returns the newest revision for response headers.
    pub fn revision(&self) -> i64 {
        self.core.source.revision()
    }

    /// Returns the values for the metrics. Takes time proportional to the number of streams.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts {
            events: self.core.retired_events.load(Ordering::Relaxed),
            ..Counts::default()
        };

        for queue in self.core.registry.lock().queues() {
            let counters = &queue.counters;
            counts.streams += 1;
            counts.watchers += counters.watchers.load(Ordering::Relaxed);
            counts.slow_watchers += counters.unsynced.load(Ordering::Relaxed);
            // If the stream's queue has overflowed, the watches that had caught up (`live`) are
            // slow too. That is checked here, because the stream does not run while its client does
            // not read.
            if queue.has_unlisted() {
                counts.slow_watchers += counters.live.load(Ordering::Relaxed);
            }
            counts.events += counters.events.load(Ordering::Relaxed);
            counts.pending_events += counters.pending.load(Ordering::Relaxed);
        }
        counts
    }

    /// Returns the first key of each watched range, with the number of streams that watch it.
    pub fn watched_keys(&self) -> Vec<(Arc<[u8]>, usize)> {
        self.core.registry.lock().watched_keys().collect()
    }

    #[cfg(test)]
    pub(crate) fn match_pending(&self) {
        while self.core.match_step() {}
    }
}

/// Matches all commits in steps. Returns false if the dispatcher was dropped.
async fn match_all(core: &Weak<Dispatcher>) -> bool {
    loop {
        let Some(core) = core.upgrade() else {
            return false;
        };
        if !core.match_step() {
            return true;
        }
        drop(core);
        tokio::task::yield_now().await;
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        // Wakes the task, so that it can exit.
        self.notifier.notify.notify_one();
    }
}

impl Dispatcher {
    /// Returns the revision up to which the queues of all streams are complete.
    pub(crate) fn matched(&self) -> i64 {
        self.matched.load(Ordering::Acquire)
    }

    /// Returns the cached commits. Release the lock soon, because the dispatcher waits for it.
    pub(crate) fn ring(&self) -> RwLockReadGuard<'_, Ring> {
        self.ring.read()
    }

    pub(crate) fn add_stream(&self, queue: Arc<RevisionQueue>) -> StreamId {
        self.registry.lock().add_stream(queue)
    }

    /// Removes a stream and its ranges. `events` is the number of events that it has delivered.
    pub(crate) fn remove_stream<'a>(
        &self,
        id: StreamId,
        ranges: impl Iterator<Item = &'a KeyRange>,
        events: u64,
    ) {
        let mut registry = self.registry.lock();
        for range in ranges {
            registry.remove_range(id, range);
        }
        registry.remove_stream(id);
        self.retired_events.fetch_add(events, Ordering::Relaxed);
        self.disable_notifier_if_idle(&mut registry);
    }

    /// Registers a range of a stream. The stream is notified at least of all commits that are not
    /// matched yet when this returns.
    pub(crate) fn add_range(&self, id: StreamId, range: KeyRange) {
        let mut wakers = Vec::new();
        let mut registry = self.registry.lock();
        if registry.is_idle() {
            // This is the first watch. Nothing was matched while there was none, so matching starts
            // at the current revision.
            self.notifier.has_watches.store(true, Ordering::Relaxed);
            fence(Ordering::SeqCst);
            self.skip_to(self.source.revision(), &mut registry, &mut wakers);
            // The pin keeps compactions from removing the commits that are not matched yet.
            registry.unmatched = Some(self.source.pin(self.matched()));
        }

        registry.add_range(id, range);
        drop(registry);
        wakers.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn remove_range(&self, id: StreamId, range: &KeyRange) {
        let mut registry = self.registry.lock();
        registry.remove_range(id, range);
        self.disable_notifier_if_idle(&mut registry);
    }

    /// Wakes the owner of `queue` when `revision` is matched. Returns false if it already is.
    pub(crate) fn wake_when_matched(&self, revision: i64, queue: &Arc<RevisionQueue>) -> bool {
        let mut registry = self.registry.lock();
        let is_unmatched = self.matched() < revision;
        if is_unmatched {
            registry.wait_for(revision, queue.clone());
        }
        is_unmatched
    }

    /// Executes one step of matching. Returns whether there are more commits.
    pub(crate) fn match_step(&self) -> bool {
        let mut position = self.match_position.lock();
        let mut wakers = Vec::new();
        let target = self.source.revision();

        let matched = {
            let mut registry = self.registry.lock();
            let matched = self.matched();
            if matched >= target {
                return false;
            }
            if registry.is_idle() {
                self.skip_to(target, &mut registry, &mut wakers);
            }
            matched
        };

        // Nothing is left to match if the commits were just skipped.
        if self.matched() < target {
            // A large commit is continued, unless it was skipped meanwhile.
            *position = match position.take().filter(|next| next.main == matched + 1) {
                Some(next) => self.match_part(next, &mut wakers),
                None => self.match_commits(matched, target, &mut wakers),
            };
        }

        wakers.into_iter().for_each(Waker::wake);
        self.matched() < self.source.revision()
    }

    /// Matches the next commits after `matched`. If the first one is large, this matches only its
    /// first part, and returns the position of the next part. `target` is the store's revision.
    fn match_commits(
        &self,
        matched: i64,
        target: i64,
        wakers: &mut Vec<Waker>,
    ) -> Option<Revision> {
        let limits = EventLimits {
            revision_events: self.commit_events,
            ..MATCH_BATCH_LIMITS
        };
        // `Err` has the last revision that cannot be matched. If commits are compacted, those from
        // the compaction revision on can still be read. After any other failure, all up to `target`
        // are left to the streams.
        let result = match self.source.past_commits(matched + 1, &limits) {
            Ok(past) if past.through > matched => Ok(past),
            Err(PastReadError::LargeCommit) => {
                return self.match_part(Revision::start_of(matched + 1), wakers);
            }
            Err(PastReadError::Compacted(revision)) if revision > matched + 1 => Err(revision - 1),
            Ok(_) | Err(_) => Err(target),
        };
        self.publish(matched, result, wakers);
        None
    }

    /// Notifies the streams of the commits after `matched`. If these could not be read, `result` is
    /// `Err` with the last of their revisions, and every stream must search them itself.
    fn publish(&self, matched: i64, result: Result<PastCommits, i64>, wakers: &mut Vec<Waker>) {
        let mut registry = self.registry.lock();
        if self.matched() != matched {
            // The commits were skipped while they were being read, because there were no watches
            // until one was created.
            return;
        }

        let through = match result {
            Ok(PastCommits { commits, through }) => {
                for commit in &commits {
                    registry.match_commit(commit);
                }
                let mut ring = self.ring.write();
                commits.into_iter().for_each(|commit| ring.push(commit));
                drop(ring);
                registry.deliver(wakers);
                through
            }
            Err(last) => {
                self.ring.write().reset(last + 1);
                let span = RevisionSpan {
                    first: matched + 1,
                    last,
                };
                registry.deliver_unmatched(span, wakers);
                last
            }
        };

        self.finish_matching(through, &mut registry, wakers);
    }

    /// Records that the queues of all streams are complete up to `revision`.
    fn finish_matching(&self, revision: i64, registry: &mut Registry, wakers: &mut Vec<Waker>) {
        assert!(
            revision > self.matched(),
            "invariant violated: revision {revision} is matched with the watches again"
        );
        self.matched.store(revision, Ordering::Release);
        // The old pin is dropped after the new one exists, so a compaction cannot start between
        // them.
        registry.unmatched = (!registry.is_idle()).then(|| self.source.pin(revision));
        registry.take_waiters(revision, wakers);
    }

    /// Skips the commits up to `revision`, because there are no watches.
    fn skip_to(&self, revision: i64, registry: &mut Registry, wakers: &mut Vec<Waker>) {
        if revision > self.matched() {
            registry.discard_partial();
            self.ring.write().reset(revision + 1);
            self.finish_matching(revision, registry, wakers);
        }
    }

    fn disable_notifier_if_idle(&self, registry: &mut Registry) {
        if registry.is_idle() {
            registry.unmatched = None;
            self.notifier.has_watches.store(false, Ordering::Relaxed);
        }
    }

    /// Reads commits for a stream that has not caught up. If `ranges` is given, the changes of
    /// other keys may be missing.
    pub(crate) fn read_past(
        &self,
        from: i64,
        ranges: Option<Vec<KeyRange>>,
        limits: EventLimits,
    ) -> PendingRead<PastCommits> {
        self.read(move |source| {
            let of_keys =
                ranges.map(|ranges| source.past_commits_in_ranges(&ranges, from, &limits));
            let past = match of_keys.transpose()?.flatten() {
                Some(past) => past,
                None => source.past_commits(from, &limits)?,
            };
            check_compaction(source, from, &limits)?;
            if past.through < from {
                return Err(PastReadError::Failed(format!(
                    "no history from revision {from} on"
                )));
            }
            Ok(past)
        })
    }

    /// Loads the previous key-values of changes, each given as its commit and its index there.
    pub(crate) fn load_prev_kvs(&self, changes: Vec<(Arc<Commit>, u32)>) -> PendingRead<()> {
        self.read(move |source| {
            changes
                .iter()
                .try_for_each(|(commit, at)| commit.changes[*at as usize].load_prev_kv(source))
        })
    }

    /// Runs `read` on a thread for blocking work, as soon as fewer than
    /// [`Options::past_readers`] reads are running.
    fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn EventSource) -> Result<T, PastReadError> + Send + 'static,
    ) -> PendingRead<T> {
        let source = self.source.clone();
        if source.is_in_memory() {
            return Box::pin(std::future::ready(read(&*source)));
        }

        let readers = self.readers.clone();
        // The read needs a separate task. The stream may not be polled for a long time, and would
        // then hold a permit without using it.
        let task = tokio::spawn(async move {
            let permit = readers
                .acquire_owned()
                .await
                .map_err(|error| read_task_error(&error))?;
            let task = metastore_blocking::spawn_blocking(move || {
                let _permit = permit;
                read(&*source)
            });
            task.await.map_err(|error| read_task_error(&error))?
        });

        let mut task = AbortOnDrop(task);
        Box::pin(async move {
            (&mut task.0)
                .await
                .map_err(|error| read_task_error(&error))?
        })
    }
}

/// The task of a read. Dropping it cancels the read, if that has not started yet.
struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn read_task_error(error: &dyn fmt::Display) -> PastReadError {
    PastReadError::Failed(error.to_string())
}
