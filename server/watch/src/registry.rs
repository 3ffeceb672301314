//! The subscriptions of all streams, which commits are matched with.
//!
//! Guarantees: each change is matched once, independent of the number of streams and watches. A stream is notified once
//! of each revision. A stream assigns the changes to its watches itself.

use std::sync::Arc;
use std::task::Waker;

use crate::event_batch::MAX_REUSED_CAPACITY;
use crate::event_source::{Change, Commit, CommitPin};
use crate::inbox::{Inbox, RevisionSpan};
use crate::key_range::KeyRange;
use crate::topics::Topics;

/// The index of a stream. It is reused after the stream is removed.
pub(crate) type StreamId = u32;

/// All streams of a hub and their subscriptions.
#[derive(Debug)]
pub(crate) struct Registry {
    topics: Topics<TopicSubscribers>,
    streams: Vec<Option<RegisteredStream>>,
    free: Vec<StreamId>,
    /// Streams with revisions that are not in their inbox yet.
    marked_streams: Vec<StreamId>,
    /// Streams to wake when a revision is matched.
    waiting: Vec<(i64, Arc<Inbox>)>,
    /// The revision of a large commit of which only some changes are matched.
    partial: Option<i64>,
    /// Keeps the commits that are not matched yet. `None` if there are no subscriptions.
    pub(crate) unmatched: Option<CommitPin>,
}

#[derive(Debug, Default)]
struct TopicSubscribers {
    streams: Vec<StreamId>,
    /// The last revision with a change for them. It is recorded once, however many of its changes match.
    marked: i64,
}

#[derive(Debug)]
struct RegisteredStream {
    inbox: Arc<Inbox>,
    marks: Vec<i64>,
}

impl RegisteredStream {
    /// Adds a revision, and the stream to `marked_streams` if it is the first one.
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
    pub(crate) fn new() -> Self {
        Self {
            topics: Topics::new(),
            streams: Vec::new(),
            free: Vec::new(),
            marked_streams: Vec::new(),
            waiting: Vec::new(),
            partial: None,
            unmatched: None,
        }
    }

    /// Returns whether there are no subscriptions.
    pub(crate) fn is_idle(&self) -> bool {
        self.topics.is_empty()
    }

    pub(crate) fn add_stream(&mut self, inbox: Arc<Inbox>) -> StreamId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.streams.push(None);
            u32::try_from(self.streams.len() - 1).expect("fewer streams than 2^32")
        });
        self.streams[id as usize] = Some(RegisteredStream {
            inbox,
            marks: Vec::new(),
        });
        id
    }

    /// Removes a stream. It must not have subscriptions.
    pub(crate) fn remove_stream(&mut self, id: StreamId) {
        self.streams[id as usize] = None;
        self.free.push(id);
    }

    /// Adds a subscription that the stream does not have yet.
    pub(crate) fn subscribe(&mut self, id: StreamId, range: KeyRange) {
        let topic = match self.topics.find(&range) {
            Some(topic) => topic,
            None => self.topics.insert(range, TopicSubscribers::default()),
        };
        if let Some(interest) = self.topics.get_mut(topic) {
            interest.streams.push(id);
        }
        // The stream may need changes that are already matched.
        if let Some(revision) = self.partial {
            self.mark_stream(id, revision);
        }
    }

    /// Removes a subscription.
    pub(crate) fn unsubscribe(&mut self, id: StreamId, range: &KeyRange) {
        let Some(topic) = self.topics.find(range) else {
            return;
        };
        let Some(interest) = self.topics.get_mut(topic) else {
            return;
        };
        if let Some(at) = interest.streams.iter().position(|stream| *stream == id) {
            interest.streams.swap_remove(at);
        }
        if interest.streams.is_empty() {
            self.topics.remove(topic);
        }
    }

    /// Records which streams need a commit.
    pub(crate) fn match_commit(&mut self, commit: &Commit) {
        self.match_changes(commit.revision, &commit.changes);
    }

    /// Records which streams need some changes of a large commit. Call [`Registry::deliver`] after the last ones.
    pub(crate) fn match_part(&mut self, revision: i64, changes: &[Change]) {
        self.partial = Some(revision);
        self.match_changes(revision, changes);
    }

    /// Discards the matched changes of a large commit.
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
        let Self {
            topics,
            streams,
            marked_streams,
            ..
        } = self;
        for change in changes {
            topics.for_each_match(change.key(), |_, interest| {
                if interest.marked == revision {
                    return;
                }
                interest.marked = revision;
                for &id in &interest.streams {
                    if let Some(entry) = &mut streams[id as usize] {
                        entry.mark(id, revision, marked_streams);
                    }
                }
            });
        }
    }

    /// Adds the recorded revisions to the inboxes, and the streams to wake to `wakers`. The streams read a large commit from
    /// the store, so they keep it until then.
    pub(crate) fn deliver(&mut self, wakers: &mut Vec<Waker>) {
        let large = self.partial.take().zip(self.unmatched.clone());
        for id in self.marked_streams.drain(..) {
            if let Some(entry) = &mut self.streams[id as usize] {
                wakers.extend(entry.inbox.mark_and_pin(&entry.marks, large.clone()));
                entry.marks.clear();
                entry.marks.shrink_to(MAX_REUSED_CAPACITY);
            }
        }
    }

    /// Adds revisions that could not be matched to all inboxes.
    pub(crate) fn deliver_unmatched(&mut self, span: RevisionSpan, wakers: &mut Vec<Waker>) {
        for entry in self.streams.iter().flatten() {
            wakers.extend(entry.inbox.mark_unmatched(span));
        }
    }

    /// Wakes a stream when `revision` is matched.
    pub(crate) fn wait_for(&mut self, revision: i64, inbox: Arc<Inbox>) {
        self.waiting.push((revision, inbox));
    }

    /// Removes the streams that waited for a revision up to `matched` and adds them to `wakers`.
    pub(crate) fn take_waiters(&mut self, matched: i64, wakers: &mut Vec<Waker>) {
        self.waiting.retain(|(revision, inbox)| {
            let is_waiting = *revision > matched;
            if !is_waiting {
                wakers.extend(inbox.waker());
            }
            is_waiting
        });
    }

    pub(crate) fn inboxes(&self) -> impl Iterator<Item = &Arc<Inbox>> {
        self.streams.iter().flatten().map(|entry| &entry.inbox)
    }
}
