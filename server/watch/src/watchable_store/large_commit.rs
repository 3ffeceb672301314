//! Handles large commits: revisions with very many events, usually from a deletion of many keys.
//! The dispatcher, which follows the store for all watch streams, matches such a commit with the
//! watched ranges in parts, and does not add it to its cache, the ring. Each stream that is
//! concerned then reads the changes in its own ranges from the store.
//!
//! A large commit is never in memory as a whole, unless a watch needs all of its events. Streams
//! with the same ranges share these events. Other tasks run between the parts of the commit. A
//! compaction waits a limited time for those watches that had caught up and need the commit.

use std::sync::{Arc, Weak};
use std::task::Waker;

use metastore_mvcc::{EventLimits, Revision};
use parking_lot::Mutex;

use super::{Dispatcher, MATCH_BATCH_LIMITS, PendingRead};
use crate::event_source::{
    Change, Commit, CommitPart, EventSource, PastCommits, PastReadError, check_compaction,
};
use crate::key_range::KeyRange;
use crate::revision_queue::RevisionSpan;
use crate::watcher_group::WatcherGroup;

#[derive(Debug, Default)]
pub(super) struct SharedCommits(Mutex<Vec<SharedCommit>>);

/// The changes of a large commit in some ranges. They are freed when no stream needs them.
#[derive(Debug)]
struct SharedCommit {
    revision: i64,
    ranges: Vec<KeyRange>,
    with_prev: bool,
    commit: Weak<Commit>,
}

impl SharedCommits {
    /// Returns the changes of a commit in these ranges, if a stream has them. Changes with previous
    /// key-values also serve a stream that needs none.
    fn find(&self, revision: i64, ranges: &[KeyRange], with_prev: bool) -> Option<Arc<Commit>> {
        let mut commits = self.0.lock();
        commits.retain(|shared| shared.commit.strong_count() > 0);
        let mut equal = commits.iter().filter(|shared| {
            shared.revision == revision
                && shared.ranges == ranges
                && (shared.with_prev || !with_prev)
        });
        equal.find_map(|shared| shared.commit.upgrade())
    }

    /// Adds the complete changes of a commit in these ranges.
    fn add(&self, ranges: Vec<KeyRange>, with_prev: bool, commit: &Arc<Commit>) {
        self.0.lock().push(SharedCommit {
            revision: commit.revision,
            ranges,
            with_prev,
            commit: Arc::downgrade(commit),
        });
    }
}

impl Dispatcher {
    /// Matches the part of a large commit that starts at `from`. Returns the position of the next
    /// part. After the last one, notifies the streams.
    pub(super) fn match_part(&self, from: Revision, wakers: &mut Vec<Waker>) -> Option<Revision> {
        let revision = from.main;
        let limits = EventLimits {
            with_prev: false,
            ..MATCH_BATCH_LIMITS
        };
        let part = self.source.commit_part(from, &limits);

        let mut registry = self.registry.lock();
        if self.matched() != revision - 1 {
            // The commit was skipped meanwhile, because there were no watches.
            return None;
        }

        if let Ok(CommitPart { changes, next }) = &part {
            registry.match_part(revision, changes);
            if next.is_some() {
                return *next;
            }
        }

        self.ring.write().skip(revision);
        if part.is_ok() {
            registry.deliver(wakers);
        } else {
            // The marks of the earlier parts are dropped, and every stream is told to search this
            // revision. The streams then find out themselves why the commit cannot be read.
            registry.discard_partial();
            let span = RevisionSpan {
                first: revision,
                last: revision,
            };
            registry.deliver_unmatched(span, wakers);
        }
        self.finish_matching(revision, &mut registry, wakers);
        None
    }

    /// Reads the changes of a large commit in some ranges, in parts with these limits.
    pub(crate) fn read_large_commit(
        &self,
        revision: i64,
        ranges: Vec<KeyRange>,
        limits: EventLimits,
    ) -> PendingRead<PastCommits> {
        let shared = self.shared_commits.clone();
        let with_prev = limits.with_prev;
        self.read(move |source| {
            let commit = match shared.find(revision, &ranges, with_prev) {
                Some(commit) => commit,
                None => {
                    let changes = read_changes(source, revision, &ranges, &limits)?;
                    // Another stream may have read the same changes meanwhile.
                    shared
                        .find(revision, &ranges, with_prev)
                        .unwrap_or_else(|| {
                            let commit = Arc::new(Commit::new(revision, changes.into()));
                            shared.add(ranges, with_prev, &commit);
                            commit
                        })
                }
            };

            Ok(PastCommits {
                commits: vec![commit],
                through: revision,
            })
        })
    }
}

/// Reads a large commit part by part, and keeps only the changes in `ranges`.
fn read_changes(
    source: &dyn EventSource,
    revision: i64,
    ranges: &[KeyRange],
    limits: &EventLimits,
) -> Result<Vec<Change>, PastReadError> {
    let mut group = WatcherGroup::<()>::default();
    for range in ranges {
        group.insert(range.clone(), ());
    }

    let mut changes = Vec::new();
    let mut next = Some(Revision::start_of(revision));
    while let Some(from) = next {
        let part = source.commit_part(from, limits)?;
        changes.extend(part.changes.into_iter().filter(|change| {
            let mut is_match = false;
            group.for_each_match(change.key(), |_, _| is_match = true);
            is_match
        }));
        next = part.next;
    }

    check_compaction(source, revision, limits)?;
    Ok(changes)
}
