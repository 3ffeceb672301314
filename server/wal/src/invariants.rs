//! Asserts raft's rules for the changes that a caller makes to the log, before they are queued.
//!
//! Recovery does not use these assertions: whatever the files contain, its result is a log or an
//! error, and never a panic.

use super::log_summary::{LogSummary, Position, Vote};

impl LogSummary {
    pub(super) fn assert_can_append(&self, at: Position) {
        assert!(
            self.last.is_none_or(|last| last.term <= at.term),
            "invariant violated: the term in the log falls from {:?} to {at:?}",
            self.last
        );
    }

    /// A member votes once in a term. But after it has voted for one candidate, it can still follow
    /// another one that has won the term, which is a granted vote.
    pub(super) fn assert_can_vote(&self, vote: Vote) {
        let Some(saved) = self.vote else { return };
        assert!(
            saved.term <= vote.term,
            "invariant violated: the term of the vote falls from {saved:?} to {vote:?}"
        );
        assert!(
            saved.term < vote.term || saved.member == vote.member || vote.granted,
            "invariant violated: two votes in one term, {saved:?} and {vote:?}"
        );
    }

    pub(super) fn assert_can_commit(&self, at: Position) {
        assert!(
            self.committed <= Some(at),
            "invariant violated: the committed position falls from {:?} to {at:?}",
            self.committed
        );
    }

    pub(super) fn assert_can_truncate_from(&self, index: u64) {
        assert!(
            self.committed
                .is_none_or(|committed| committed.index < index),
            "invariant violated: a truncation from index {index} removes the committed entry {:?}",
            self.committed
        );
    }
}
