//! Early progress notifications for the watch caches of kube-apiserver
//! (`docs/decisions/0068-early-progress-for-kubernetes.md`).
//!
//! For a consistent read, kube-apiserver reads the store's revision, and waits until the watch of
//! its cache has reported that revision. It requests progress at most every 100 ms, so a read can
//! wait that long. This module makes the missing requests in its place. It makes one whenever the
//! cache reads the revision from this member. If the cache also reads it from other members, this
//! member cannot see those reads, and *follows* the store instead: it makes a request for each new
//! revision.
//!
//! Only a stream that behaves like such a cache gets early notifications. They are produced like
//! the answers to ordinary progress requests, so they never overtake an event. Nothing is sent and
//! no timer runs while the revision stays the same.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Waker};
use std::time::Duration;

use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::requests::prefix_end;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

use super::WatchStream;

/// The time after a progress request in which kube-apiserver sends no other one
/// (`progressRequestPeriod` in `k8s.io/apiserver/pkg/storage/cacher/progress`).
const REQUEST_PERIOD: Duration = Duration::from_millis(100);
/// A cache is busy if two of its progress requests are at most this far apart. The stream follows
/// the store only for a busy cache.
const MAX_BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// A progress request at most this long after a revision read on its connection was probably caused
/// by that read.
const MAX_REQUEST_DELAY: Duration = Duration::from_millis(10);
/// How long a stream remembers that its cache reads the revision from other members.
const REMOTE_READS_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time between notifications that no read on this member has caused. Each costs CPU time
/// in kube-apiserver.
const MIN_FOLLOW_INTERVAL: Duration = Duration::from_millis(5);

/// Connects the range requests of a client connection with the cache's watch stream on the same
/// connection. kube-apiserver has a separate client for each resource, so one slot for each
/// connection is enough.
#[derive(Debug, Default)]
pub struct CacheSlot {
    /// The length of the key in `reads`. Comparing it excludes nearly all range requests without
    /// taking the lock.
    key_bytes: AtomicUsize,
    reads: Mutex<Weak<RevisionReads>>,
}

/// Reports to a stream that its cache has read the store's revision.
#[derive(Debug)]
pub struct RevisionReads {
    /// The key that the cache reads to learn the revision: the watched prefix without its last
    /// slash. No object has this key.
    key: Box<[u8]>,
    /// Whether there is a read that the stream has not seen, and the stream's waker.
    state: Mutex<(bool, Option<Waker>)>,
}

impl CacheSlot {
    /// Returns where to report `request`, if it is the one with which the cache of this connection
    /// reads the revision (`GetCurrentResourceVersion` in `k8s.io/apiserver/pkg/storage/etcd3`).
    #[inline]
    pub fn find(&self, request: &RangeRequest) -> Option<Arc<RevisionReads>> {
        let is_candidate = request.key.len() == self.key_bytes.load(Ordering::Relaxed)
            && request.range_end.is_empty()
            && request.revision == 0
            && !request.serializable;
        if !is_candidate {
            return None;
        }
        let reads = self.reads.lock().upgrade()?;
        (*reads.key == request.key).then_some(reads)
    }

    fn register(&self, key: &[u8]) -> Arc<RevisionReads> {
        let reads = Arc::new(RevisionReads {
            key: key.into(),
            state: Mutex::default(),
        });
        let mut slot = self.reads.lock();
        *slot = Arc::downgrade(&reads);
        self.key_bytes.store(key.len(), Ordering::Relaxed);
        reads
    }
}

impl RevisionReads {
    /// Reports a successful read. The caller does this after the read, so that the notification has
    /// at least the revision that was read.
    pub fn report(&self) {
        let (_, waker) = std::mem::replace(&mut *self.state.lock(), (true, None));
        waker.into_iter().for_each(Waker::wake);
    }

    /// Returns whether there was a read since the last call. The task is woken at the next one.
    fn take(&self, waker: &Waker) -> bool {
        std::mem::replace(&mut *self.state.lock(), (false, Some(waker.clone()))).0
    }
}

/// Decides when the cache of a stream needs a notification.
#[derive(Debug)]
pub(super) struct CacheProgress {
    reads: Arc<RevisionReads>,
    /// When the cache last read the revision on this connection.
    last_read: Option<Instant>,
    last_client_request: Instant,
    /// Until then, the cache is assumed to read the revision from other members, too.
    remote_reads_until: Instant,
    /// Until then, each new revision is reported, because the cache may be waiting for it and
    /// cannot send another request yet.
    follow_until: Instant,
    /// The store's revision and the time of the last progress request, whether the client or this
    /// module has made it.
    requested: (i64, Instant),
    /// Runs while a new revision waits for the end of [`MIN_FOLLOW_INTERVAL`].
    pause: Option<Pin<Box<Sleep>>>,
    /// Whether the stream must be woken by the next revision after the requested one, even if that
    /// has no event for it.
    needs_next_revision: bool,
}

impl CacheProgress {
    fn new(reads: Arc<RevisionReads>, revision: i64) -> Self {
        let now = Instant::now();
        Self {
            reads,
            last_read: None,
            last_client_request: now,
            remote_reads_until: now,
            follow_until: now,
            requested: (revision, now),
            pause: None,
            needs_next_revision: false,
        }
    }

    /// Records a progress request of the client. If no recent read on this member explains it, the
    /// cache probably reads from other members. If it is also busy, the stream reports each new
    /// revision until the cache can send its next request.
    fn record_client_request(&mut self, revision: i64) {
        let now = Instant::now();
        // A request long after the last read on this connection was probably caused by a read from
        // another member. Without any read here, nothing is concluded, because only such a read
        // shows that the client is kube-apiserver.
        let has_read_elsewhere = self
            .last_read
            .is_some_and(|read| now - read > MAX_REQUEST_DELAY);
        if has_read_elsewhere && now - self.last_client_request <= MAX_BUSY_INTERVAL {
            self.remote_reads_until = now + REMOTE_READS_TIMEOUT;
        }

        if now < self.remote_reads_until {
            self.follow_until = now + REQUEST_PERIOD;
        }

        self.last_client_request = now;
        self.requested = (revision, now);
    }

    /// Returns the revision for which progress must be requested now, if there is one. The function
    /// `revision` returns the store's current revision.
    fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        revision: impl FnOnce() -> i64,
    ) -> Option<i64> {
        let has_read = self.reads.take(cx.waker());
        // The revision is read afterwards, so it is at least that of the cache's read.
        let revision = revision();
        let now = Instant::now();
        if has_read {
            self.last_read = Some(now);
        }

        let is_following = now < self.follow_until;
        // A request is due for a newer revision: at once after a read of the cache, and otherwise
        // only if the stream follows the store and the last request is old enough.
        let is_due =
            revision > self.requested.0 && (has_read || is_following && self.poll_pause(cx, now));
        if is_due {
            self.requested = (revision, now);
        }

        let is_requested = revision <= self.requested.0;
        if is_requested {
            self.pause = None;
        }
        self.needs_next_revision = is_following && is_requested;
        is_due.then_some(revision)
    }

    /// Returns whether the last request is old enough for another one. Otherwise the task is woken
    /// when it is.
    fn poll_pause(&mut self, cx: &mut Context<'_>, now: Instant) -> bool {
        let end = self.requested.1 + MIN_FOLLOW_INTERVAL;
        if now >= end {
            return true;
        }
        let pause = self.pause.insert(Box::pin(sleep_until(end)));
        pause.as_mut().poll(cx).is_ready()
    }

    /// Returns the revision at which the dispatcher must wake the stream, even if it has no event
    /// for it.
    pub(super) fn awaited_revision(&self) -> Option<i64> {
        self.needs_next_revision.then_some(self.requested.0 + 1)
    }
}

impl WatchStream {
    /// Does the same as [`WatchStream::request_progress`]. If the stream looks like that of a cache
    /// of kube-apiserver, it also registers in `slot`, which belongs to its connection, to learn of
    /// the cache's reads.
    pub fn request_progress_on(&mut self, slot: &CacheSlot) {
        let revision = self.revision();
        self.request_progress();
        if let Some(cache) = &mut self.progress.cache {
            cache.record_client_request(revision);
        } else if let Some(key) = self.cache_key() {
            let cache = CacheProgress::new(slot.register(key), revision);
            self.progress.cache = Some(Box::new(cache));
        }
    }

    /// Returns the key with which a cache would read the revision, if the stream looks like that of
    /// a cache: its only watch covers a prefix `/…/`, and has progress notifications. The key is
    /// that prefix without its last slash.
    fn cache_key(&self) -> Option<&[u8]> {
        if self.watches.len() != 1 {
            return None;
        }
        let (_, watch) = self.watches.iter().next()?;
        let range = self.group.range(watch.set_id)?;
        let key = range.from.strip_suffix(b"/")?;
        let is_cache = watch.progress_due.is_some()
            && key.starts_with(b"/")
            && *range.to.encode() == prefix_end(&range.from);
        is_cache.then_some(key)
    }

    /// Requests progress in place of the stream's cache, if it may be waiting for a newer revision.
    pub(super) fn request_cache_progress(&mut self, cx: &mut Context<'_>) {
        if let Some(cache) = &mut self.progress.cache
            && let Some(revision) = cache.poll_request(cx, || self.core.source.revision())
        {
            self.progress.request(revision);
            self.core.early_requests.fetch_add(1, Ordering::Relaxed);
        }
    }
}
