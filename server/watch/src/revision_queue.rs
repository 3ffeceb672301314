//! The revisions with events for a stream, as reported by the dispatcher.
//!
//! Guarantees: the size is bounded, even if the stream is not read. Then revisions are no longer listed, only their
//! range is stored, and the stream later searches the whole range. Large commits are pinned until the stream has them.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::task::Waker;

use parking_lot::Mutex;

use crate::event_source::CommitPin;

/// Maximum number of listed revisions, and of pinned ones.
pub(crate) const MAX_MARKS: usize = 256;

/// Shared by the dispatcher, which adds revisions, and one stream, which removes them.
#[derive(Debug, Default)]
pub(crate) struct RevisionQueue {
    state: Mutex<PendingRevisions>,
    pub(crate) counters: StreamCounters,
}

/// Values of a stream for the metrics. Only the stream changes them.
#[derive(Debug, Default)]
pub(crate) struct StreamCounters {
    pub(crate) watchers: AtomicI64,
    pub(crate) live: AtomicI64,
    pub(crate) unsynced: AtomicI64,
    pub(crate) events: AtomicU64,
    pub(crate) pending: AtomicI64,
}

#[derive(Debug, Default)]
struct PendingRevisions {
    marks: VecDeque<i64>,
    unlisted: Option<RevisionSpan>,
    /// The large commits that the stream has not read yet, oldest first.
    pins: VecDeque<(i64, CommitPin)>,
    waker: Option<Waker>,
}

/// The revisions from `first` to `last`, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RevisionSpan {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueHead {
    Nothing,
    /// The first listed revision.
    Mark(i64),
    /// No revision is listed, but the stream must search these.
    Unlisted(RevisionSpan),
}

impl RevisionQueue {
    /// Adds revisions in ascending order, all greater than the previous ones. If the last one is a large commit, it comes
    /// with its pin. Returns the waker to call.
    pub(crate) fn mark_and_pin(
        &self,
        revisions: &[i64],
        pin: Option<(i64, CommitPin)>,
    ) -> Option<Waker> {
        let mut state = self.state.lock();
        if state.pins.len() < MAX_MARKS {
            state.pins.extend(pin);
        }
        let PendingRevisions {
            marks, unlisted, ..
        } = &mut *state;
        for &revision in revisions {
            match unlisted {
                Some(span) => span.last = revision,
                None if marks.len() < MAX_MARKS => marks.push_back(revision),
                None => {
                    *unlisted = Some(RevisionSpan {
                        first: revision,
                        last: revision,
                    });
                }
            }
        }
        state.waker.take()
    }

    /// Adds revisions that were not matched, all greater than the previous ones. Returns the waker to call.
    pub(crate) fn mark_unmatched(&self, span: RevisionSpan) -> Option<Waker> {
        let mut state = self.state.lock();
        match &mut state.unlisted {
            Some(existing) => existing.last = span.last,
            None => state.unlisted = Some(span),
        }
        state.waker.take()
    }

    /// Returns the waker without adding revisions.
    pub(crate) fn waker(&self) -> Option<Waker> {
        self.state.lock().waker.take()
    }

    pub(crate) fn has_unlisted(&self) -> bool {
        self.state.lock().unlisted.is_some()
    }

    /// Returns what the stream must read next.
    pub(crate) fn next(&self) -> QueueHead {
        self.state.lock().next()
    }

    /// Releases the large commits up to `through`. The stream calls it when the cache has its next commits, because until
    /// then it may also need smaller ones from the store.
    pub(crate) fn unpin(&self, through: i64) {
        let mut state = self.state.lock();
        while state
            .pins
            .front()
            .is_some_and(|(revision, _)| *revision <= through)
        {
            state.pins.pop_front();
        }
    }

    /// Registers `waker` for new revisions. Returns what is already available.
    pub(crate) fn register(&self, waker: &Waker) -> QueueHead {
        let mut state = self.state.lock();
        match &mut state.waker {
            Some(registered) => registered.clone_from(waker),
            None => state.waker = Some(waker.clone()),
        }
        state.next()
    }

    /// Exchanges all listed revisions for an empty list.
    pub(crate) fn take_marks(&self, empty: &mut VecDeque<i64>) {
        debug_assert!(
            empty.is_empty(),
            "marks must be used up before more are taken"
        );
        std::mem::swap(&mut self.state.lock().marks, empty);
    }

    /// Replaces `pending`, which was already removed, and the whole content by one range of revisions to search,
    /// starting at `first`.
    pub(crate) fn collapse_to_span(&self, first: i64, pending: &mut VecDeque<i64>) -> RevisionSpan {
        let mut state = self.state.lock();
        let listed = state.marks.back().or(pending.back()).copied();
        let last = state
            .unlisted
            .map(|span| span.last)
            .or(listed)
            .unwrap_or(first);
        let span = RevisionSpan {
            first,
            last: last.max(first),
        };
        state.marks.clear();
        pending.clear();
        state.unlisted = Some(span);
        span
    }

    /// Records that the stream has searched all revisions up to `through`. Returns the rest of the range. If there is
    /// none, new revisions are listed again.
    pub(crate) fn span_scanned(&self, through: i64) -> Option<RevisionSpan> {
        let mut state = self.state.lock();
        let span = state.unlisted?;
        state.unlisted = (through < span.last).then_some(RevisionSpan {
            first: through + 1,
            last: span.last,
        });
        state.unlisted
    }

    /// Clears the queue and returns its last revision.
    pub(crate) fn clear(&self) -> Option<i64> {
        let mut state = self.state.lock();
        let unlisted = state.unlisted.take().map(|span| span.last);
        let marked = state.marks.back().copied();
        state.marks.clear();
        state.pins.clear();
        unlisted.or(marked)
    }
}

impl PendingRevisions {
    fn next(&self) -> QueueHead {
        match (self.marks.front(), self.unlisted) {
            (Some(&mark), _) => QueueHead::Mark(mark),
            (None, Some(span)) => QueueHead::Unlisted(span),
            (None, None) => QueueHead::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn full_list_continues_as_a_span_until_it_is_scanned() {
        let queue = RevisionQueue::default();
        let revisions_in_order: Vec<i64> = (0..MAX_MARKS as i64 + 3).map(|at| at * 2).collect();
        queue.mark_and_pin(&revisions_in_order, None);
        let (first, last) = (MAX_MARKS as i64 * 2, MAX_MARKS as i64 * 2 + 4);
        let mut revisions = VecDeque::new();
        queue.take_marks(&mut revisions);
        assert_eq!(revisions.len(), MAX_MARKS);
        assert_eq!(
            queue.next(),
            QueueHead::Unlisted(RevisionSpan { first, last })
        );
        queue.mark_and_pin(&[last + 1], None);
        let remaining = RevisionSpan {
            first: first + 2,
            last: last + 1,
        };
        assert_eq!(queue.span_scanned(first + 1), Some(remaining));
        assert_eq!(queue.span_scanned(last + 1), None);
        queue.mark_and_pin(&[last + 7], None);
        assert_eq!(queue.next(), QueueHead::Mark(last + 7), "listed again");
    }

    #[test]
    fn large_commits_are_pinned_until_the_stream_has_read_them() {
        let queue = RevisionQueue::default();
        let pin: CommitPin = Arc::new(());
        for revision in [3, 5, 7] {
            queue.mark_and_pin(&[revision], Some((revision, pin.clone())));
        }
        let pins = || Arc::strong_count(&pin) - 1;
        queue.unpin(2);
        assert_eq!(pins(), 3);
        queue.unpin(5);
        assert_eq!(pins(), 1);
        queue.unpin(7);
        assert_eq!(pins(), 0);
        for revision in 10..10 + 2 * MAX_MARKS as i64 {
            queue.mark_and_pin(&[revision], Some((revision, pin.clone())));
        }
        assert_eq!(pins(), MAX_MARKS);
        queue.clear();
        assert_eq!(pins(), 0);
    }

    #[test]
    fn unmatched_revisions_follow_earlier_marks() {
        let queue = RevisionQueue::default();
        queue.mark_and_pin(&[3], None);
        queue.mark_unmatched(RevisionSpan { first: 4, last: 9 });
        queue.mark_and_pin(&[12], None);
        let mut revisions = VecDeque::new();
        assert_eq!(queue.next(), QueueHead::Mark(3));
        queue.take_marks(&mut revisions);
        assert_eq!(
            queue.next(),
            QueueHead::Unlisted(RevisionSpan { first: 4, last: 12 })
        );
    }

    #[test]
    fn collapsed_span_covers_removed_and_remaining_marks() {
        let queue = RevisionQueue::default();
        queue.mark_and_pin(&[3, 5], None);
        let mut revisions = VecDeque::new();
        queue.take_marks(&mut revisions);
        queue.mark_and_pin(&[8], None);
        assert_eq!(
            queue.collapse_to_span(5, &mut revisions),
            RevisionSpan { first: 5, last: 8 }
        );
        assert!(revisions.is_empty());
        assert_eq!(
            queue.next(),
            QueueHead::Unlisted(RevisionSpan { first: 5, last: 8 })
        );
        assert_eq!(queue.clear(), Some(8));
        assert_eq!(queue.next(), QueueHead::Nothing);

        let queue = RevisionQueue::default();
        queue.mark_and_pin(&[3, 5], None);
        queue.take_marks(&mut revisions);
        assert_eq!(
            queue.collapse_to_span(3, &mut revisions),
            RevisionSpan { first: 3, last: 5 }
        );
    }
}
