//! The state of the log besides its entries: the vote, the purged, committed and last positions,
//! and the term of each index. It is kept in memory, so these questions need no I/O, and each
//! segment begins with a copy of it.

use std::fmt;

use metastore_member_id::MemberId;

use super::error::Error;

/// A position in the log. Positions are ordered as in raft, by term first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// The vote of this member in a term.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Vote {
    pub term: u64,
    /// The candidate. `None` uses up the vote of this term without giving it to any member.
    pub member: Option<MemberId>,
    /// Whether a quorum has granted the vote, so that the candidate is the leader.
    pub granted: bool,
}

/// Shows the candidate as the number that the log stores.
impl fmt::Debug for Vote {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Vote")
            .field("term", &self.term)
            .field("member", &MemberId::to_optional(self.member))
            .field("granted", &self.granted)
            .finish()
    }
}

/// The state of a log without its entries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogSummary {
    pub vote: Option<Vote>,
    /// The entries up to here have been removed.
    pub purged: Option<Position>,
    /// The entries up to here are known to be committed.
    pub committed: Option<Position>,
    /// The last entry, or `purged` if there is no entry.
    pub last: Option<Position>,
    /// The start of each term, ascending; empty if there is no entry.
    pub(super) runs: Vec<TermRun>,
}

/// Consecutive entries of one term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TermRun {
    /// The index of the first of these entries.
    pub(super) first: u64,
    pub(super) term: u64,
}

impl LogSummary {
    #[must_use]
    pub fn first_index(&self) -> Option<u64> {
        self.runs.first().map(|run| run.first)
    }

    /// Returns the term of the entry at `index`, if there is one.
    #[must_use]
    pub fn term_at(&self, index: u64) -> Option<u64> {
        if self.last.is_none_or(|last| index > last.index) {
            return None;
        }
        let after = self.runs.partition_point(|run| run.first <= index);
        after.checked_sub(1).map(|at| self.runs[at].term)
    }

    /// Returns the last position of each term, ascending.
    pub fn last_position_per_term(&self) -> impl Iterator<Item = Position> + '_ {
        let ends = self
            .runs
            .iter()
            .skip(1)
            .map(|run| run.first - 1)
            .chain(self.last.map(|last| last.index));
        self.runs.iter().zip(ends).map(|(run, index)| Position {
            term: run.term,
            index,
        })
    }

    /// Returns the index of the next entry; none if the log can start at any index.
    pub(super) fn next_index(&self) -> Option<u64> {
        self.last.map(|last| last.index + 1)
    }

    /// Records a new last entry, which must follow the previous one.
    pub(super) fn append(&mut self, at: Position) -> Result<(), Error> {
        if let Some(expected) = self.next_index()
            && expected != at.index
        {
            return Err(Error::Gap {
                expected,
                found: at.index,
            });
        }

        if self.runs.last().is_none_or(|run| run.term != at.term) {
            self.runs.push(TermRun {
                first: at.index,
                term: at.term,
            });
        }
        self.last = Some(at);
        Ok(())
    }

    /// Removes the entries after `index`, or all entries if it is none.
    pub(super) fn truncate_after(&mut self, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1);
        if self.last.is_none_or(|last| last.index < next) {
            return;
        }
        self.runs.retain(|run| run.first < next);
        self.last = match (self.runs.last(), index) {
            (Some(run), Some(index)) => Some(Position {
                term: run.term,
                index,
            }),
            _ => self.purged,
        };
    }

    pub(super) fn is_purged(&self, index: u64) -> bool {
        self.purged.is_some_and(|purged| purged.index >= index)
    }

    /// Removes the entries up to `at`. The purged position never decreases.
    pub(super) fn purge(&mut self, at: Position) {
        if self.is_purged(at.index) {
            return;
        }

        self.purged = Some(at);
        if self.last.is_none_or(|last| last.index <= at.index) {
            self.last = Some(at);
            self.runs.clear();
            return;
        }

        // The run that contains the first remaining entry stays, and begins with that entry.
        let count = self
            .runs
            .partition_point(|run| run.first <= at.index + 1)
            .saturating_sub(1);
        self.runs.drain(..count);
        if let Some(run) = self.runs.first_mut() {
            run.first = run.first.max(at.index + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    fn summary_of(positions: &[(u64, u64)]) -> LogSummary {
        let mut log_summary = LogSummary::default();
        for (term, index) in positions {
            log_summary.append(at(*term, *index)).unwrap();
        }
        log_summary
    }

    #[test]
    fn finds_terms_by_index_and_last_positions_by_term() {
        let log_summary = summary_of(&[(1, 5), (1, 6), (3, 7), (4, 8), (4, 9)]);
        assert_eq!(log_summary.term_at(4), None);
        let terms = [5, 6, 7, 8, 9].map(|index| log_summary.term_at(index));
        assert_eq!(terms, [1, 1, 3, 4, 4].map(Some));
        assert_eq!(log_summary.term_at(10), None);
        assert_eq!(
            log_summary.last_position_per_term().collect::<Vec<_>>(),
            [at(1, 6), at(3, 7), at(4, 9)]
        );
    }

    #[test]
    fn gaps_are_rejected() {
        let mut log_summary = summary_of(&[(1, 5)]);
        assert!(matches!(
            log_summary.append(at(1, 7)),
            Err(Error::Gap {
                expected: 6,
                found: 7
            })
        ));
        assert!(log_summary.append(at(1, 5)).is_err());
    }

    #[test]
    fn truncating_goes_back_to_an_earlier_term_or_to_the_floor() {
        let mut log_summary = summary_of(&[(1, 0), (2, 1), (2, 2), (3, 3)]);
        log_summary.truncate_after(Some(7));
        assert_eq!(log_summary.last, Some(at(3, 3)));
        log_summary.truncate_after(Some(1));
        assert_eq!(log_summary.last, Some(at(2, 1)));
        log_summary.truncate_after(Some(0));
        assert_eq!(log_summary.last, Some(at(1, 0)));
        log_summary.truncate_after(None);
        assert_eq!(log_summary, LogSummary::default());
    }

    #[test]
    fn purging_keeps_the_term_of_what_remains_and_may_go_past_the_end() {
        let mut log_summary = summary_of(&[(1, 0), (2, 1), (2, 2), (2, 3), (3, 4)]);
        log_summary.purge(at(2, 2));
        assert_eq!(log_summary.first_index(), Some(3));
        assert_eq!(log_summary.term_at(3), Some(2));
        assert_eq!(log_summary.term_at(2), None);
        log_summary.purge(at(1, 0));
        assert_eq!(log_summary.purged, Some(at(2, 2)));
        log_summary.truncate_after(Some(2));
        assert_eq!(log_summary.last, Some(at(2, 2)));
        assert_eq!(log_summary.first_index(), None);
        log_summary.purge(at(9, 20));
        assert_eq!(log_summary.last, Some(at(9, 20)));
        assert_eq!(log_summary.purged, Some(at(9, 20)));
        log_summary.append(at(9, 21)).unwrap();
        assert_eq!(log_summary.term_at(20), None);
    }
}
