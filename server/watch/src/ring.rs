//! The ring: the cache of the newest commits, which all watch streams share. A commit is all
//! changes of one revision. The dispatcher appends each commit after it has compared it with the
//! watched ranges, and a stream that keeps up reads its events from here instead of the store.
//!
//! The ring contains consecutive revisions up to a maximum size, and at least the newest one. A
//! commit with too many events is not cached, and only occupies its position.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::event_source::Commit;

/// Consecutive commits up to the newest.
#[derive(Debug)]
pub(crate) struct Ring {
    /// `None` stands for a commit that is too large.
    commits: VecDeque<Option<Arc<Commit>>>,
    /// The revision of the first commit, or of the next one if the ring is empty.
    first: i64,
    bytes: usize,
    budget: usize,
}

impl Ring {
    /// Creates an empty ring. `next` is the revision of its first commit.
    pub(crate) fn new(next: i64, budget: usize) -> Self {
        Self {
            commits: VecDeque::new(),
            first: next,
            bytes: 0,
            budget,
        }
    }

    /// Clears the ring. `next` is the revision of its next commit.
    pub(crate) fn reset(&mut self, next: i64) {
        self.commits = VecDeque::new();
        self.first = next;
        self.bytes = 0;
    }

    /// Returns the revision after the last commit.
    fn next(&self) -> i64 {
        self.first + self.commits.len() as i64
    }

    /// Adds a commit. If it does not follow the last one, the ring is cleared first.
    pub(crate) fn push(&mut self, commit: Arc<Commit>) {
        self.add(commit.revision, Some(commit));
    }

    /// Skips a commit that is too large, and keeps those before it.
    pub(crate) fn skip(&mut self, revision: i64) {
        self.add(revision, None);
    }

    fn add(&mut self, revision: i64, commit: Option<Arc<Commit>>) {
        if revision != self.next() {
            self.reset(revision);
        }

        self.bytes += memory_cost(commit.as_ref());
        self.commits.push_back(commit);
        while self.bytes > self.budget && self.commits.len() > 1 {
            if let Some(oldest) = self.commits.pop_front() {
                self.bytes -= memory_cost(oldest.as_ref());
                self.first += 1;
            }
        }
    }

    pub(crate) fn get(&self, revision: i64) -> Option<&Arc<Commit>> {
        let at = usize::try_from(revision.checked_sub(self.first)?).ok()?;
        self.commits.get(at)?.as_ref()
    }
}

fn memory_cost(commit: Option<&Arc<Commit>>) -> usize {
    commit.map_or(size_of::<Option<Arc<Commit>>>(), |commit| commit.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(revision: i64) -> Arc<Commit> {
        Arc::new(Commit {
            revision,
            bytes: 10,
            changes: Box::new([]),
        })
    }

    #[test]
    fn evicts_oldest_commits_above_the_budget() {
        let mut ring = Ring::new(5, 30);
        assert_eq!((ring.first, ring.next()), (5, 5));
        (5..10).for_each(|revision| ring.push(commit(revision)));
        assert_eq!((ring.first, ring.next()), (7, 10));
        assert!(ring.get(6).is_none());
        assert_eq!(ring.get(7).map(|commit| commit.revision), Some(7));
        assert_eq!(ring.get(9).map(|commit| commit.revision), Some(9));
        assert!(ring.get(10).is_none());
    }

    #[test]
    fn keeps_the_newest_commit_of_any_size() {
        let mut ring = Ring::new(2, 5);
        ring.push(commit(2));
        ring.push(commit(3));
        assert_eq!((ring.first, ring.next()), (3, 4));
    }

    #[test]
    fn skipped_commits_do_not_evict_others() {
        let mut ring = Ring::new(2, 100);
        ring.push(commit(2));
        ring.skip(3);
        ring.push(commit(4));
        let is_available = (2..6).map(|revision| ring.get(revision).is_some());
        assert_eq!(is_available.collect::<Vec<_>>(), [true, false, true, false]);
        assert!(ring.bytes > 20, "skipped commits count");
    }

    #[test]
    fn gap_clears_the_ring() {
        let mut ring = Ring::new(2, 100);
        ring.push(commit(2));
        ring.push(commit(8));
        assert_eq!((ring.first, ring.next()), (8, 9));
        assert!(ring.get(2).is_none());
    }
}
