//! The queue between the dispatcher and one watch stream. The dispatcher follows the store's
//! *commits*; a commit is all changes of one revision. It adds the revisions that have events for
//! the stream, which are called *marks*, and the stream removes them when its client reads. The
//! queue contains no events.
//!
//! Its size is bounded, even if the stream is not read. When it is full, further revisions are
//! *unlisted*: only their range is stored, and the stream later searches that whole range.
//!
//! The queue also holds pins, which delay compactions. A *large* commit, which has too many changes
//! for the dispatcher's cache, is pinned until the stream has read it from the store. The other,
//! *small* commits are pinned only if a watch needs their previous key-values, and only as long as
//! the queue has not overflowed.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::task::Waker;

use parking_lot::Mutex;

use crate::event_source::CommitPin;

/// Maximum number of marks in a queue, and of pins.
pub(crate) const MAX_MARKS: usize = 256;
/// When the queue has this number of pins, further small commits share the newest one. A compaction
/// waits for each pin only once, so a stream that is not read delays at most two compactions.
const MAX_SMALL_PINS: usize = 2;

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
    /// The number of synced watches, which have caught up and get their revisions from this queue.
    pub(crate) live: AtomicI64,
    pub(crate) unsynced: AtomicI64,
    /// The number of delivered events.
    pub(crate) events: AtomicU64,
    /// The number of events in the current batch that are not delivered yet.
    pub(crate) pending: AtomicI64,
}

#[derive(Debug, Default)]
struct PendingRevisions {
    marks: VecDeque<i64>,
    /// The revisions after the marks that the stream must search.
    unlisted: Option<RevisionSpan>,
    /// The pins of the commits that the stream has not read yet, oldest first.
    pins: VecDeque<PinnedCommits>,
    /// Whether a watch of the stream has requested previous key-values.
    needs_prev_kv: bool,
    waker: Option<Waker>,
}

/// A pin that protects the commits up to revision `through`.
#[derive(Debug)]
struct PinnedCommits {
    through: i64,
    is_large: bool,
    pin: CommitPin,
}

/// The revisions from `first` to `last`, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RevisionSpan {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

/// What a stream must read next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueHead {
    Nothing,
    /// The first listed revision.
    Mark(i64),
    /// No revision is listed, but the stream must search this range.
    Unlisted(RevisionSpan),
}

impl RevisionQueue {
    /// Makes the queue pin small commits too, because a watch needs their previous key-values.
    pub(crate) fn keep_prev_kvs(&self) {
        self.state.lock().needs_prev_kv = true;
    }

    /// Adds revisions in ascending order, all greater than the previous ones, and keeps their pin
    /// if the stream needs it. `is_large` says whether the last of them is a large commit. Returns
    /// the waker to call.
    pub(crate) fn mark_and_pin(
        &self,
        revisions: &[i64],
        pin: Option<&CommitPin>,
        is_large: bool,
    ) -> Option<Waker> {
        let mut state = self.state.lock();
        if (is_large || state.needs_prev_kv && state.unlisted.is_none())
            && let (Some(pin), Some(&through)) = (pin, revisions.last())
        {
            state.add_pin(pin, through, is_large);
        }

        let PendingRevisions {
            marks,
            unlisted,
            pins,
            ..
        } = &mut *state;
        for &revision in revisions {
            match unlisted {
                Some(span) => span.last = revision,
                None if marks.len() < MAX_MARKS => marks.push_back(revision),
                None => {
                    // A stream that has fallen behind must not delay compactions.
                    pins.retain(|pinned| pinned.is_large);
                    *unlisted = Some(RevisionSpan {
                        first: revision,
                        last: revision,
                    });
                }
            }
        }
        state.waker.take()
    }

    /// Adds revisions that the dispatcher could not compare with the watched ranges, as unlisted
    /// ones. They are all greater than the previous revisions. Returns the waker to call.
    pub(crate) fn mark_unmatched(&self, span: RevisionSpan) -> Option<Waker> {
        let mut state = self.state.lock();
        match &mut state.unlisted {
            Some(existing) => existing.last = span.last,
            None => state.unlisted = Some(span),
        }
        state.waker.take()
    }

    /// Takes the waker without adding revisions. The stream must register again to be woken next
    /// time.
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

    /// Releases the pins of the commits up to `through`. The stream calls this only when it finds
    /// its next commits in the dispatcher's cache, or when the queue is empty, because until then
    /// it may also have to read small commits from the store. If the stream needs previous
    /// key-values, this returns the oldest pin, which the stream keeps until it has delivered these
    /// commits.
    pub(crate) fn unpin(&self, through: i64) -> Option<CommitPin> {
        let mut state = self.state.lock();
        let oldest = state.pins.front()?.pin.clone();
        while state
            .pins
            .front()
            .is_some_and(|pinned| pinned.through <= through)
        {
            state.pins.pop_front();
        }
        state.needs_prev_kv.then_some(oldest)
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

    /// Moves all listed revisions to `empty`, whose memory the queue keeps in exchange.
    pub(crate) fn take_marks(&self, empty: &mut VecDeque<i64>) {
        debug_assert!(
            empty.is_empty(),
            "marks must be used up before more are taken"
        );
        std::mem::swap(&mut self.state.lock().marks, empty);
    }

    /// Replaces the whole content of the queue by one unlisted range that starts at `first`. The
    /// stream does this if the commit of a mark is not in the dispatcher's cache. `pending` has the
    /// marks that the stream has already taken; they are included in the range, and removed.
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

    /// Records that the stream has searched all revisions up to `through`. Returns the rest of the
    /// range. If there is none, new revisions are listed again.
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
    /// Keeps `pin` for the commits up to `through`. If there are too many pins, the newest existing
    /// one is kept longer instead. That is enough, because a pin also protects all later commits.
    fn add_pin(&mut self, pin: &CommitPin, through: i64, is_large: bool) {
        let max_pins = if is_large { MAX_MARKS } else { MAX_SMALL_PINS };
        if self.pins.len() < max_pins {
            self.pins.push_back(PinnedCommits {
                through,
                is_large,
                pin: pin.clone(),
            });
        } else if let Some(newest) = self.pins.back_mut() {
            newest.through = through;
        }
    }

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
        queue.mark_and_pin(&revisions_in_order, None, false);
        let (first, last) = (MAX_MARKS as i64 * 2, MAX_MARKS as i64 * 2 + 4);
        let mut revisions = VecDeque::new();
        queue.take_marks(&mut revisions);
        assert_eq!(revisions.len(), MAX_MARKS);
        assert_eq!(
            queue.next(),
            QueueHead::Unlisted(RevisionSpan { first, last })
        );
        queue.mark_and_pin(&[last + 1], None, false);
        let remaining = RevisionSpan {
            first: first + 2,
            last: last + 1,
        };
        assert_eq!(queue.span_scanned(first + 1), Some(remaining));
        assert_eq!(queue.span_scanned(last + 1), None);
        queue.mark_and_pin(&[last + 7], None, false);
        assert_eq!(queue.next(), QueueHead::Mark(last + 7), "listed again");
    }

    #[test]
    fn previous_key_values_are_pinned_only_while_the_stream_keeps_up() {
        let queue = RevisionQueue::default();
        let pin: CommitPin = Arc::new(());
        let pins_after = |revision| {
            queue.mark_and_pin(&[revision], Some(&pin), false);
            Arc::strong_count(&pin) - 1
        };
        assert_eq!(pins_after(1), 0);
        queue.keep_prev_kvs();
        let pins: Vec<_> = (2..MAX_MARKS as i64 + 3).map(pins_after).collect();
        assert!(matches!(pins[..], [1, 2, .., 2, 0, 0]), "{pins:?}");
    }

    #[test]
    fn large_commits_are_pinned_until_the_stream_has_read_them() {
        let queue = RevisionQueue::default();
        let pin: CommitPin = Arc::new(());
        for revision in [3, 5, 7] {
            queue.mark_and_pin(&[revision], Some(&pin), true);
        }
        let pins = || Arc::strong_count(&pin) - 1;
        queue.unpin(2);
        assert_eq!(pins(), 3);
        queue.unpin(5);
        assert_eq!(pins(), 1);
        queue.unpin(7);
        assert_eq!(pins(), 0);
        for revision in 10..10 + 2 * MAX_MARKS as i64 {
            queue.mark_and_pin(&[revision], Some(&pin), true);
        }
        assert_eq!(pins(), MAX_MARKS);
        queue.clear();
        assert_eq!(pins(), 0);
    }

    #[test]
    fn unmatched_revisions_follow_earlier_marks() {
        let queue = RevisionQueue::default();
        queue.mark_and_pin(&[3], None, false);
        queue.mark_unmatched(RevisionSpan { first: 4, last: 9 });
        queue.mark_and_pin(&[12], None, false);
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
        queue.mark_and_pin(&[3, 5], None, false);
        let mut revisions = VecDeque::new();
        queue.take_marks(&mut revisions);
        queue.mark_and_pin(&[8], None, false);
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
        queue.mark_and_pin(&[3, 5], None, false);
        queue.take_marks(&mut revisions);
        assert_eq!(
            queue.collapse_to_span(3, &mut revisions),
            RevisionSpan { first: 3, last: 5 }
        );
    }
}
