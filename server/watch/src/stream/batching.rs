//! Builds the next batch of a watch stream, after the previous one was delivered. A commit is all
//! changes of one revision, and a batch is a bounded number of commits whose changes are assigned
//! to watches. Watches with the same range form a *watcher set*.
//!
//! *Synced* watches have caught up, and advance together. For them, the member's dispatcher
//! *matches* each new commit against the watched ranges, and lists the revisions with events in the
//! stream's queue; these are its *marks*. If the stream has fallen behind, the queue has only a
//! *span* of revisions to search. *Unsynced* watches read from their own position. The commits come
//! from the *ring*, the dispatcher's cache, or else from the store. Such a read is a *fetch*, and
//! runs in the background. The stream's field `consumed` is the revision up to which batches were
//! built for the synced watches, and a watch's field `next` is the first revision that it needs.
//!
//! There is one batch at a time. Synced and unsynced watches take turns. Unsynced watches with
//! similar positions share their reads, and those with few events read only their own changes. A
//! stream that is behind can get *large batches*, but only a limited number of streams can.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Context, Poll};

use metastore_mvcc::EventLimits;

use super::WatchStream;
use crate::event_batch::MAX_REUSED_CAPACITY;
use crate::event_source::{Commit, PastCommits, PastReadError};
use crate::response::WatchResponse;
use crate::revision_queue::{QueueHead, RevisionSpan};
use crate::watchable_store::PendingRead;
use crate::watches::{Mode, WatchKey};

/// Maximum number of events in one read of the store, and of commits in one read of the ring.
const EVENTS_PER_READ: usize = 1000;
/// Maximum number of changes in a batch, counted for each watcher set.
const MAX_BATCH_CHANGES: usize = 1 << 14;
/// Maximum number of unsynced watches that one attempt looks at. While commits are fetched for one
/// of them, another may be able to continue from the ring.
const MAX_UNSYNCED_TRIED: usize = 16;
/// A large batch has this multiple of the usual size. Even together with the largest revision that
/// one put can create, its response stays below the 4 MiB that gRPC clients accept by default.
const LARGE_BATCH_FACTOR: usize = 6;
/// Unsynced watches count as sparse if they have at most one change in this number of revisions.
/// They then read only their own changes.
const SPARSE_REVISIONS_PER_CHANGE: usize = 8;
/// Maximum number of ranges whose changes are read separately.
const MAX_SPARSE_RANGES: usize = 256;

/// The watches for which commits are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    Synced,
    Unsynced,
}

/// A read of commits from the store, in progress or complete.
pub(super) struct PastFetch {
    reader: Reader,
    from: i64,
    /// Whether the read determines previous key-values.
    with_prev: bool,
    /// If the read is limited to the ranges of the stream's watcher sets, the number of sets that
    /// the stream had created when it started. The result lacks the changes for later sets.
    sets_created: Option<u64>,
    state: FetchState,
}

enum FetchState {
    Reading(PendingRead<PastCommits>),
    Read(Result<PastCommits, PastReadError>),
}

/// The result of an attempt to build a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FetchStep {
    /// The state of the stream has changed, so the caller should try again.
    Progressed,
    /// There is nothing to do.
    Idle,
    /// Commits must be read first. The task will be woken.
    Pending,
}

impl WatchStream {
    /// Builds the next batch after the last one was delivered.
    pub(super) fn prepare_batch(&mut self, cx: &mut Context<'_>) -> FetchStep {
        let step = self.next_batch(cx);
        // A stream that has caught up gives back its permit for large batches.
        if step == FetchStep::Idle && self.fetch.is_none() {
            self.release_large_batches();
        }
        step
    }

    pub(super) fn release_large_batches(&mut self) {
        if std::mem::take(&mut self.has_large_batches) {
            self.core.large_batches.release(self.id);
        }
    }

    fn batch_bytes(&self) -> usize {
        let bytes = self.options.response_bytes;
        if self.has_large_batches {
            bytes.saturating_mul(LARGE_BATCH_FACTOR)
        } else {
            bytes
        }
    }

    /// Makes the next batch large if these commits have filled a usual one.
    ///
    /// etcd's Go client asks for one response after the other. In a busy kube-apiserver each such
    /// request takes a tenth of a second, so with small responses its watch would fall further and
    /// further behind.
    fn resize_next_batch(&mut self, commits: &[Arc<Commit>]) {
        let bytes: usize = commits.iter().map(|commit| commit.bytes).sum();
        if bytes < self.options.response_bytes {
            self.release_large_batches();
        } else {
            self.has_large_batches = self.core.large_batches.acquire(self.id);
        }
    }

    fn next_batch(&mut self, cx: &mut Context<'_>) -> FetchStep {
        // A fetch has completed, and its result comes first.
        if !self.poll_fetch(cx) {
            self.batch_from_past();
            return FetchStep::Progressed;
        }

        // The two kinds of watches take turns in being tried first. The other kind is tried only if
        // the first has made no progress.
        self.unsynced_first = !self.unsynced_first;
        if self.unsynced_first && self.batch_for_unsynced() == FetchStep::Progressed {
            return FetchStep::Progressed;
        }

        let step = self.batch_for_synced();
        self.is_synced_waiting = step == FetchStep::Pending;
        if step == FetchStep::Progressed || self.unsynced_first {
            return step;
        }
        self.batch_for_unsynced()
    }

    /// Polls the current fetch. Returns false if a result is ready to be used. Returns true if
    /// there is no fetch, or if it is still running and will wake the task.
    pub(super) fn poll_fetch(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(fetch) = &mut self.fetch else {
            return true;
        };
        if let FetchState::Reading(reading) = &mut fetch.state {
            let Poll::Ready(read) = reading.as_mut().poll(cx) else {
                return true;
            };
            fetch.state = FetchState::Read(read);
        }
        false
    }

    /// Builds a batch for the synced watches from the next revisions in the queue.
    fn batch_for_synced(&mut self) -> FetchStep {
        if self.watches.synced() == 0 {
            // No watch needs the queued revisions.
            let last = self
                .queue
                .clear()
                .or(self.pending_revisions.back().copied());
            self.pending_revisions.clear();
            self.consumed = self.consumed.max(last.unwrap_or(0));
            return FetchStep::Idle;
        }

        if self.pending_revisions.is_empty() {
            match self.queue.next() {
                QueueHead::Nothing => {
                    // The synced watches have read everything, so their pins need not delay
                    // compactions any more.
                    self.queue.unpin(self.consumed);
                    return FetchStep::Idle;
                }
                QueueHead::Mark(_) => self.queue.take_marks(&mut self.pending_revisions),
                QueueHead::Unlisted(span) => return self.read_span(span),
            }
        }
        self.read_marks()
    }

    /// Builds a batch from the pending marks whose commits are in the ring.
    fn read_marks(&mut self) -> FetchStep {
        let mut commits = std::mem::take(&mut self.scratch);
        let mut bytes = 0;
        {
            let ring = self.core.ring();
            while let Some(commit) = self
                .pending_revisions
                .front()
                .and_then(|mark| ring.get(*mark))
            {
                bytes += commit.bytes;
                commits.push(commit.clone());
                self.pending_revisions.pop_front();
                if bytes >= self.batch_bytes() || commits.len() >= EVENTS_PER_READ {
                    break;
                }
            }
        }

        match (
            commits.last().map(|commit| commit.revision),
            self.pending_revisions.front(),
        ) {
            (Some(last), _) => {
                let through = self.build_batch(Reader::Synced, 0, last, &commits, false);
                self.batch.keep_pin(self.queue.unpin(through));
                // The marks that did not fit into the batch are put back.
                let remaining = commits
                    .iter()
                    .rev()
                    .take_while(|commit| commit.revision > through);
                remaining.for_each(|commit| self.pending_revisions.push_front(commit.revision));
            }
            // The ring does not contain the first revision, so the stream must search the store
            // from there on.
            (None, Some(&first)) => {
                self.queue
                    .collapse_to_span(first, &mut self.pending_revisions);
            }
            (None, None) => {}
        }
        self.recycle_commits(commits);
        FetchStep::Progressed
    }

    /// Builds a batch from all commits in a range of revisions, for the synced watches.
    fn read_span(&mut self, span: RevisionSpan) -> FetchStep {
        if let Some(through) = self.collect_from_ring(span.first, span.last) {
            let commits = std::mem::take(&mut self.scratch);
            let through = self.build_batch(Reader::Synced, span.first, through, &commits, false);
            self.batch.keep_pin(self.queue.unpin(through));
            self.queue.span_scanned(through);
            self.recycle_commits(commits);
            return FetchStep::Progressed;
        }
        self.start_fetch(Reader::Synced, span.first);
        FetchStep::Pending
    }

    /// Builds a batch for the next unsynced watch, and others with similar positions.
    fn batch_for_unsynced(&mut self) -> FetchStep {
        let mut step = FetchStep::Idle;
        let mut tries = self.watches.unsynced().min(MAX_UNSYNCED_TRIED);
        while tries > 0 {
            let Some(key) = self.unsynced.pop_front() else {
                break;
            };
            let Some(watch) = self
                .watches
                .get(key)
                .filter(|watch| watch.mode == Mode::Unsynced)
            else {
                continue;
            };

            tries -= 1;
            let next = watch.next;
            let compact_revision = self.core.source.compact_revision();
            if next < compact_revision {
                self.end_compacted(key, compact_revision);
                return FetchStep::Progressed;
            }

            // The watch has caught up if the dispatcher has not matched its next revision yet, and
            // the synced watches have not passed it. All of its further events will then arrive
            // through the queue, so it joins the synced watches.
            if next > self.core.matched().max(self.consumed) {
                self.watches.set_mode(key, Mode::Synced);
                step = FetchStep::Progressed;
                continue;
            }

            self.unsynced.push_back(key);
            // A sparse watch that is far behind does not use the ring. The stream would have to
            // compare the changes of all keys with its ranges, whereas the store can look up only
            // those of the watch.
            let is_far_behind = self.core.matched() - next > EVENTS_PER_READ as i64;
            let skips_ring = is_far_behind && self.reads_own_changes();
            if !skips_ring && let Some(through) = self.collect_from_ring(next, i64::MAX) {
                let commits = std::mem::take(&mut self.scratch);
                self.build_batch(Reader::Unsynced, next, through, &commits, false);
                self.recycle_commits(commits);
                return FetchStep::Progressed;
            }

            self.start_fetch(Reader::Unsynced, next);
            if step == FetchStep::Idle {
                step = FetchStep::Pending;
            }
        }
        step
    }

    /// Copies commits from `from` to at most `to` from the ring to `scratch`. Returns the last
    /// revision, or `None` if the ring does not contain the first one.
    fn collect_from_ring(&mut self, from: i64, to: i64) -> Option<i64> {
        let ring = self.core.ring();
        let mut bytes = 0;
        let mut revision = from;
        while let Some(commit) = ring.get(revision).filter(|_| revision <= to) {
            bytes += commit.bytes;
            self.scratch.push(commit.clone());
            revision += 1;
            if bytes >= self.batch_bytes() || self.scratch.len() >= EVENTS_PER_READ {
                break;
            }
        }
        (revision > from).then_some(revision - 1)
    }

    /// Keeps the vector for the next batch, unless it is too large for an idle stream.
    fn recycle_commits(&mut self, mut commits: Vec<Arc<Commit>>) {
        commits.clear();
        if commits.capacity() <= MAX_REUSED_CAPACITY {
            self.scratch = commits;
        }
    }

    /// Returns whether the unsynced watches look up the changes of their ranges in the store's
    /// index, instead of matching all commits.
    fn reads_own_changes(&self) -> bool {
        self.is_sparse && self.group.len() <= MAX_SPARSE_RANGES
    }

    /// Starts to read commits, unless a read is in progress.
    fn start_fetch(&mut self, reader: Reader, from: i64) {
        if self.fetch.is_none() {
            // Synced watches may read compacted commits that are not removed yet, because pins
            // delay the removal for them. Unsynced ones end at the compaction revision.
            let limits = EventLimits {
                bytes: self.batch_bytes(),
                events: EVENTS_PER_READ,
                revision_events: self.core.commit_events,
                with_prev: self.watches.need_prev_kv(),
                compacted: reader == Reader::Synced,
            };
            let is_filtered = reader == Reader::Unsynced && self.reads_own_changes();
            let ranges = is_filtered.then(|| self.group.ranges().cloned().collect());
            self.fetch = Some(PastFetch {
                reader,
                from,
                with_prev: limits.with_prev,
                sets_created: is_filtered.then_some(self.sets_created),
                state: FetchState::Reading(self.core.read_past(from, ranges, limits)),
            });
        }
    }

    /// Starts to read a commit that has too many changes to be read at once. Only the changes that
    /// the watches need are kept.
    fn fetch_large_commit(&mut self, reader: Reader, revision: i64) {
        let ranges = self.group.ranges().cloned().collect();
        let limits = EventLimits {
            with_prev: self.watches.need_prev_kv(),
            compacted: reader == Reader::Synced,
            ..EventLimits::default()
        };
        let reading = self.core.read_large_commit(revision, ranges, limits);
        self.fetch = Some(PastFetch {
            reader,
            from: revision,
            with_prev: limits.with_prev,
            sets_created: Some(self.sets_created),
            state: FetchState::Reading(reading),
        });
    }

    /// Builds a batch from the result of the completed fetch, or handles its error.
    fn batch_from_past(&mut self) {
        let Some(fetch) = self.fetch.take() else {
            return;
        };
        let FetchState::Read(read) = fetch.state else {
            return;
        };

        let reader = fetch.reader;
        let from = fetch.from;
        let mut to = i64::MAX;
        // The synced watches use the commits only up to the end of their span, and only if the span
        // still starts where the fetch did.
        if reader == Reader::Synced {
            match self.queue.next() {
                QueueHead::Unlisted(span)
                    if span.first == from && self.pending_revisions.is_empty() =>
                {
                    to = span.last
                }
                // No watch needs the commits any more.
                _ => return,
            }
        }

        // A read that was limited to the stream's ranges lacks the changes for sets that were
        // created later. That matters only for unsynced watches, because a new synced watch starts
        // after these commits.
        let through = read.as_ref().map_or(from, |past| past.through);
        let is_missing_sets = reader == Reader::Unsynced
            && fetch
                .sets_created
                .is_some_and(|created| self.has_new_set_in(from..=through, created));
        match read {
            Ok(past) if is_missing_sets || self.watches.need_prev_kv() && !fetch.with_prev => {
                // Meanwhile a watch was created that needs changes or previous key-values which
                // this read lacks. The commits are read again. If changes were missing, the next
                // read is not limited to the current ranges, because another new watch could make
                // it useless again.
                drop(past);
                self.is_sparse &= !is_missing_sets;
            }
            Err(PastReadError::LargeCommit) => self.fetch_large_commit(reader, from),
            Ok(mut past) => {
                past.commits.retain(|commit| commit.revision <= to);
                let through = past.through.min(to);
                let through = self.build_batch(reader, from, through, &past.commits, true);
                if reader == Reader::Synced {
                    self.queue.span_scanned(through);
                }
            }
            Err(PastReadError::Compacted(revision)) => self.skip_compacted(reader, revision),
            Err(error) => {
                // The store has failed. The watches that waited for these commits are cancelled.
                // The span of the synced ones is then dropped, so that it is not read again.
                for key in self.readers_at(reader, from) {
                    self.cancel_after_error(key, &error);
                }
                if reader == Reader::Synced {
                    self.consumed = self.consumed.max(to);
                    self.queue.span_scanned(to);
                }
            }
        }
    }

    /// Returns the watches that need the commits from `from` on to continue.
    fn readers_at(&self, reader: Reader, from: i64) -> Vec<WatchKey> {
        let select = |(key, watch): (WatchKey, &crate::watches::Watch)| {
            let is_waiting = match reader {
                Reader::Synced => watch.mode == Mode::Synced,
                Reader::Unsynced => watch.mode == Mode::Unsynced && watch.next == from,
            };
            is_waiting.then_some(key)
        };
        self.watches.iter().filter_map(select).collect()
    }

    /// Returns whether an unsynced watch that continues at one of `revisions` has a watcher set
    /// that the stream has created after the first `created` ones.
    fn has_new_set_in(&mut self, revisions: RangeInclusive<i64>, created: u64) -> bool {
        self.sets_created > created
            && self.watches.iter().any(|(_, watch)| {
                let is_reader = watch.mode == Mode::Unsynced && revisions.contains(&watch.next);
                is_reader
                    && self
                        .group
                        .get_mut(watch.set_id)
                        .is_some_and(|set| set.number > created)
            })
    }

    /// Handles a read that failed because the commits are compacted at `revision`: ends the watches
    /// that needed them, and lets the others continue from there.
    fn skip_compacted(&mut self, reader: Reader, revision: i64) {
        let mode = match reader {
            Reader::Synced => Mode::Synced,
            Reader::Unsynced => Mode::Unsynced,
        };
        let compacted: Vec<_> = self
            .watches
            .iter()
            .filter(|(_, watch)| watch.mode == mode && watch.next < revision)
            .map(|(key, _)| key)
            .collect();

        for key in compacted {
            self.end_compacted(key, revision);
        }
        if reader == Reader::Synced {
            self.consumed = self.consumed.max(revision - 1);
            self.queue.span_scanned(revision - 1);
        }
    }

    /// Ends a watch whose next revision is compacted, and queues the response that tells the
    /// client.
    fn end_compacted(&mut self, key: WatchKey, compact_revision: i64) {
        self.leave_set(key);
        self.watches.set_mode(key, Mode::Compacted);
        if let Some(watch) = self.watches.get(key) {
            self.end_responses.push_back(WatchResponse::Compacted {
                watch_id: watch.id,
                compact_revision,
            });
        }
    }

    /// Builds the batch by assigning commits to the watches of `reader`. `commits` contains all
    /// commits from `from` to `through` that can concern these watches; `from` matters only for
    /// unsynced ones. The batch takes as many as fit, and its last revision is returned.
    /// `retain_commits` must be set if the commits are not in the ring.
    fn build_batch(
        &mut self,
        reader: Reader,
        from: i64,
        mut through: i64,
        commits: &[Arc<Commit>],
        retain_commits: bool,
    ) -> i64 {
        self.resize_next_batch(commits);
        let Self {
            batch,
            group,
            watches,
            ..
        } = self;

        batch.begin(retain_commits);
        for commit in commits {
            batch.match_commit(commit, group);
            if batch.change_count() >= MAX_BATCH_CHANGES {
                through = commit.revision;
                break;
            }
        }

        if reader == Reader::Unsynced {
            let revisions = usize::try_from(through - from).unwrap_or(0);
            self.is_sparse = batch.change_count() * SPARSE_REVISIONS_PER_CHANGE <= revisions;
        }

        let events = match reader {
            Reader::Synced => batch.seal(through, group, |key| {
                let watch = watches.get(key)?;
                (watch.mode == Mode::Synced && watch.next <= through).then_some(watch.next)
            }),
            Reader::Unsynced => {
                // All unsynced watches whose next revision is among these commits take part.
                let positions = from..=through;
                let events = batch.seal(through, group, |key| {
                    let watch = watches.get(key)?;
                    (watch.mode == Mode::Unsynced && positions.contains(&watch.next))
                        .then_some(watch.next)
                });
                // These watches advance even if the batch has no events for them.
                for key in &self.unsynced {
                    if let Some(watch) = watches.get_mut(*key)
                        && watch.mode == Mode::Unsynced
                        && positions.contains(&watch.next)
                    {
                        watch.next = through + 1;
                    }
                }
                events
            }
        };

        self.tally_pending(events as i64);
        if reader == Reader::Synced {
            self.consumed = self.consumed.max(through);
        }
        through
    }
}
