//! The dispatcher's list of watch streams and of the ranges that they watch. The dispatcher is the
//! one task of a member that follows the store's *commits*; a commit is all changes of one
//! revision. It *matches* each new commit against these ranges, which *marks* its revision for the
//! streams concerned. It then delivers the marks to the queues of these streams, and wakes them.
//!
//! Each change is matched once, independent of the number of streams and watches. A stream is
//! notified once of each revision, and assigns the changes to its watches itself.
//!
//! A commit is *large* if it has too many changes to be read at once, usually after a deletion of
//! many keys. It is matched in parts and is not cached, so the streams read it from the store.

use std::sync::Arc;
use std::task::Waker;

use crate::event_batch::MAX_REUSED_CAPACITY;
use crate::event_source::{Change, Commit, CommitPin};
use crate::key_range::KeyRange;
use crate::revision_queue::{RevisionQueue, RevisionSpan};
use crate::watcher_group::WatcherGroup;

/// The index of a stream. It is reused after the stream is removed.
pub(crate) type StreamId = u32;

#[derive(Debug, Default)]
pub(crate) struct Registry {
    group: WatcherGroup<StreamSet>,
    streams: Vec<Option<RegisteredStream>>,
    /// The ids of removed streams, which can be used again.
    free: Vec<StreamId>,
    /// The streams with marks that are not delivered to their queue yet.
    marked_streams: Vec<StreamId>,
    /// The queues of the streams that must be woken when a certain revision is matched, even if it
    /// has no change for them. They wait to send a progress notification.
    waiting: Vec<(i64, Arc<RevisionQueue>)>,
    /// The revision of a large commit of which only some parts are matched so far.
    partial: Option<i64>,
    /// A pin that keeps a compaction from removing the commits that are not matched yet, and their
    /// previous key-values. `None` if there are no watches.
    pub(crate) unmatched: Option<CommitPin>,
}

/// The streams that watch one range.
#[derive(Debug, Default)]
struct StreamSet {
    streams: Vec<StreamId>,
    /// The last revision that was marked for these streams. Further changes of that revision are
    /// skipped.
    marked: i64,
}

#[derive(Debug)]
struct RegisteredStream {
    queue: Arc<RevisionQueue>,
    /// The revisions with changes for the stream that are not in its queue yet.
    marks: Vec<i64>,
}

impl RegisteredStream {
    /// Marks a revision for this stream. With its first mark, the stream is added to
    /// `marked_streams`.
    fn mark(&mut self, id: StreamId, revision: i64, marked_streams: &mut Vec<StreamId>) {
        if self.marks.is_empty() {
            marked_streams.push(id);
        }
        if self.marks.last() != Some(&revision) {
            self.marks.push(revision);
        }
    }
}

impl Registry {
    /// Returns whether there are no watches.
    pub(crate) fn is_idle(&self) -> bool {
        self.group.is_empty()
    }

    pub(crate) fn add_stream(&mut self, queue: Arc<RevisionQueue>) -> StreamId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.streams.push(None);
            u32::try_from(self.streams.len() - 1).expect("fewer streams than 2^32")
        });
        self.streams[id as usize] = Some(RegisteredStream {
            queue,
            marks: Vec::new(),
        });
        id
    }

    /// Removes a stream. It must not watch any range.
    pub(crate) fn remove_stream(&mut self, id: StreamId) {
        self.streams[id as usize] = None;
        self.free.push(id);
    }

    /// Records that a stream watches a range, which it must not watch yet.
    pub(crate) fn add_range(&mut self, id: StreamId, range: KeyRange) {
        let set_id = match self.group.find(&range) {
            Some(set_id) => set_id,
            None => self.group.insert(range, StreamSet::default()),
        };
        if let Some(set) = self.group.get_mut(set_id) {
            set.streams.push(id);
        }

        // If a large commit is being matched, the stream may need changes from its earlier parts.
        // So that revision is marked in any case.
        if let Some(revision) = self.partial {
            self.mark_stream(id, revision);
        }
    }

    pub(crate) fn remove_range(&mut self, id: StreamId, range: &KeyRange) {
        let Some(set_id) = self.group.find(range) else {
            return;
        };
        let Some(set) = self.group.get_mut(set_id) else {
            return;
        };
        if let Some(at) = set.streams.iter().position(|stream| *stream == id) {
            set.streams.swap_remove(at);
        }
        if set.streams.is_empty() {
            self.group.remove(set_id);
        }
    }

    /// Records which streams need a commit.
    pub(crate) fn match_commit(&mut self, commit: &Commit) {
        self.match_changes(commit.revision, &commit.changes);
    }

    /// Records which streams need some changes of a large commit. The caller calls
    /// [`Registry::deliver`] after the last part.
    pub(crate) fn match_part(&mut self, revision: i64, changes: &[Change]) {
        self.partial = Some(revision);
        self.match_changes(revision, changes);
    }

    /// Drops the marks of a large commit whose matching is given up, because a part could not be
    /// read, or because no watch was left. That revision is never matched again, so
    /// `StreamSet::marked` needs no reset.
    pub(crate) fn discard_partial(&mut self) {
        if self.partial.take().is_some() {
            for id in self.marked_streams.drain(..) {
                if let Some(entry) = &mut self.streams[id as usize] {
                    entry.marks.clear();
                }
            }
        }
    }

    fn mark_stream(&mut self, id: StreamId, revision: i64) {
        if let Some(entry) = &mut self.streams[id as usize] {
            entry.mark(id, revision, &mut self.marked_streams);
        }
    }

    fn match_changes(&mut self, revision: i64, changes: &[Change]) {
        for change in changes {
            self.group.for_each_match(change.key(), |_, set| {
                if set.marked == revision {
                    return;
                }
                set.marked = revision;
                for &id in &set.streams {
                    if let Some(entry) = &mut self.streams[id as usize] {
                        entry.mark(id, revision, &mut self.marked_streams);
                    }
                }
            });
        }
    }

    /// Moves the marks to the queues, and adds the streams to wake to `wakers`. The queues also get
    /// the pin, because a stream reads a large commit and previous key-values from the store later.
    /// A queue keeps the pin of a large commit even if its stream falls behind, and so needs
    /// `is_large`.
    pub(crate) fn deliver(&mut self, wakers: &mut Vec<Waker>) {
        let pin = self.unmatched.as_ref();
        let is_large = self.partial.take().is_some();
        for id in self.marked_streams.drain(..) {
            if let Some(entry) = &mut self.streams[id as usize] {
                wakers.extend(entry.queue.mark_and_pin(&entry.marks, pin, is_large));
                entry.marks.clear();
                entry.marks.shrink_to(MAX_REUSED_CAPACITY);
            }
        }
    }

    /// Adds revisions to all queues that the dispatcher could not read, because they were compacted
    /// or the store has failed. Each stream then searches them itself, and so gets the error for
    /// its own watches.
    pub(crate) fn deliver_unmatched(&mut self, span: RevisionSpan, wakers: &mut Vec<Waker>) {
        for entry in self.streams.iter().flatten() {
            wakers.extend(entry.queue.mark_unmatched(span));
        }
    }

    /// Wakes a stream when `revision` is matched.
    pub(crate) fn wait_for(&mut self, revision: i64, queue: Arc<RevisionQueue>) {
        self.waiting.push((revision, queue));
    }

    /// Removes the streams that waited for a revision up to `matched` and adds them to `wakers`.
    pub(crate) fn take_waiters(&mut self, matched: i64, wakers: &mut Vec<Waker>) {
        self.waiting.retain(|(revision, queue)| {
            let is_waiting = *revision > matched;
            if !is_waiting {
                wakers.extend(queue.waker());
            }
            is_waiting
        });
    }

    /// Returns the first key of each watched range, with the number of streams that watch it, for
    /// usage reports.
    pub(crate) fn watched_keys(&self) -> impl Iterator<Item = (Arc<[u8]>, usize)> {
        let sets = self.group.iter();
        sets.map(|(range, set)| (range.from.clone(), set.streams.len()))
    }

    pub(crate) fn queues(&self) -> impl Iterator<Item = &Arc<RevisionQueue>> {
        self.streams.iter().flatten().map(|entry| &entry.queue)
    }
}
