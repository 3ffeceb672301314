//! The batch of a watch stream: a bounded number of commits, whose changes are assigned to the
//! stream's watches and are then delivered watch by watch. A commit is all changes of one revision.
//! The watches of a stream that have the same range form a *watcher set*, and share that work.
//!
//! The stream builds a batch with [`EventBatch::begin`], [`EventBatch::match_commit`] and
//! [`EventBatch::seal`]. It then creates the events of each [`EventBatch::next_watch`] when its
//! client asks for a response. Each watch is delivered once, with all of its events in the batch.
//!
//! The batch stores only the positions of changes. If its commits come from the *ring*, the cache
//! that all streams share, it holds no reference to them. So a stream that is not read uses no
//! memory for them, but the ring may have evicted them by the time it is read. The batch keeps
//! finished event lists only for the watcher set that is being delivered.

use std::collections::VecDeque;
use std::sync::Arc;

use metastore_mvcc::EventKind;

use crate::event_encoding::{EventList, WatchEvent};
use crate::event_source::{Commit, CommitPin, PrevKvNotLoaded};
use crate::ring::Ring;
use crate::watcher_group::{SetId, WatcherGroup};
use crate::watches::{EVENT_LIST_VARIANTS, Watch, WatchKey};

/// Vectors with a larger capacity are not reused for the next batch.
pub(crate) const MAX_REUSED_CAPACITY: usize = 64;

/// The watches of one stream that have the same range.
#[derive(Debug, Default)]
pub(crate) struct WatcherSet {
    pub(crate) watches: Vec<WatchKey>,
    /// The position of this set in the order in which the stream has created its sets, starting
    /// at 1. It shows whether a read that was limited to the stream's ranges has covered this set.
    pub(crate) number: u64,
    /// The changes of the current batch for these watches.
    changes: Vec<ChangeRef>,
}

impl WatcherSet {
    pub(crate) fn new(number: u64) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }
}

/// The position of a change in a batch: the index of its commit, and the index in that commit.
#[derive(Debug, Clone, Copy)]
struct ChangeRef {
    commit: u32,
    change: u32,
}

/// The next watch to deliver, and the position of its changes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NextWatch {
    pub(crate) watch: WatchKey,
    /// The index of its changes in [`EventBatch::lists`].
    list: u32,
    /// The watch does not receive lower revisions.
    from: i64,
}

/// The reason why an event list cannot be created.
#[derive(Debug)]
pub(crate) enum MissingData {
    /// The ring no longer contains the commits that the watch needs from this revision on.
    CommitsEvicted(i64),
    /// The previous key-values of these changes must be loaded first.
    PrevKvsNotLoaded(Vec<(Arc<Commit>, u32)>),
}

#[derive(Debug, Default)]
pub(crate) struct EventBatch {
    /// The revisions of the commits that have events for the stream.
    revisions: Vec<i64>,
    /// The commits in the same order, if they are not in the ring.
    retained_commits: Option<Vec<Arc<Commit>>>,
    /// Keeps a compaction from removing the previous key-values that the events need.
    pin: Option<CommitPin>,
    /// The watcher sets with events in the batch, while it is being built.
    matched_sets: Vec<SetId>,
    /// The changes for each watcher set that has any, after the batch was sealed.
    lists: Vec<Vec<ChangeRef>>,
    /// Empty vectors for `lists`, kept from earlier batches.
    spare: Vec<Vec<ChangeRef>>,
    /// The watches that are not delivered yet. Those of one watcher set are adjacent.
    ready: VecDeque<NextWatch>,
    /// After a watch has received its events of this batch, it has all events up to this revision.
    last_revision: i64,
    /// The number of changes in the batch, counted once for each watcher set that they match.
    change_refs: usize,
    /// The event lists of the watcher set that is being delivered.
    shared: SharedEventLists,
}

/// The event lists that were created from the changes at index `list` of `EventBatch::lists`, for
/// reuse by the other watches of the same set.
#[derive(Debug, Default)]
struct SharedEventLists {
    list: u32,
    /// One element for each combination of filters and `prev_kv` ([`Watch::event_list_variant`]).
    /// It is `None` if the list was not created yet, and `Some(None)` if the filters exclude all
    /// events.
    event_lists: [Option<Option<EventList>>; EVENT_LIST_VARIANTS],
}

impl EventBatch {
    /// Returns the revision up to which a watch has all events after it has received this batch.
    pub(crate) fn last_revision(&self) -> i64 {
        self.last_revision
    }

    /// Returns the number of changes that were found so far, counted for each watcher set.
    pub(crate) fn change_count(&self) -> usize {
        self.change_refs
    }

    /// Starts a new batch. If `retain_commits` is true, the batch keeps references to its commits,
    /// as it must if they are not in the ring.
    pub(crate) fn begin(&mut self, retain_commits: bool) {
        debug_assert!(
            self.ready.is_empty(),
            "a batch begins after the last one was delivered"
        );

        self.revisions.clear();
        self.retained_commits = retain_commits.then(Vec::new);
        self.change_refs = 0;

        let small = self
            .lists
            .drain(..)
            .filter(|list| list.capacity() <= MAX_REUSED_CAPACITY);
        self.spare.extend(small.map(|mut list| {
            list.clear();
            list
        }));
        self.spare.truncate(MAX_REUSED_CAPACITY);
        self.shared = SharedEventLists::default();
    }

    /// Assigns the changes of a commit to the watcher sets whose range contains their key. Commits
    /// must be added in order.
    pub(crate) fn match_commit(
        &mut self,
        commit: &Arc<Commit>,
        group: &mut WatcherGroup<WatcherSet>,
    ) {
        let index = u32::try_from(self.revisions.len()).expect("a batch is bounded");
        let change_refs = self.change_refs;
        for (change, at) in commit.changes.iter().zip(0..) {
            group.for_each_match(change.key(), |set_id, set| {
                if set.changes.is_empty() {
                    self.matched_sets.push(set_id);
                    set.changes = self.spare.pop().unwrap_or_default();
                }
                set.changes.push(ChangeRef {
                    commit: index,
                    change: at,
                });
                self.change_refs += 1;
            });
        }

        if self.change_refs > change_refs {
            self.revisions.push(commit.revision);
            if let Some(commits) = &mut self.retained_commits {
                commits.push(commit.clone());
            }
        }
    }

    /// Completes the batch, which covers all revisions up to `through`, and queues the watches for
    /// delivery. `from` returns the first revision that a watch receives, or `None` if the watch
    /// does not take part in this batch. Returns the number of events for all watches, before their
    /// filters are applied.
    pub(crate) fn seal(
        &mut self,
        through: i64,
        group: &mut WatcherGroup<WatcherSet>,
        mut from: impl FnMut(WatchKey) -> Option<i64>,
    ) -> usize {
        self.last_revision = through;
        let mut events = 0;
        for set_id in self.matched_sets.drain(..) {
            let Some(set) = group.get_mut(set_id) else {
                continue;
            };
            let change_refs = std::mem::take(&mut set.changes);
            let list = u32::try_from(self.lists.len()).expect("a batch is bounded");

            for &watch in &set.watches {
                if let Some(from) = from(watch) {
                    self.ready.push_back(NextWatch { watch, list, from });
                    events += change_refs.len();
                }
            }
            self.lists.push(change_refs);
        }
        events
    }

    /// Keeps a pin, which delays compactions, until the sealed batch is delivered. A batch without
    /// watches drops it at once.
    pub(crate) fn keep_pin(&mut self, pin: Option<CommitPin>) {
        self.pin = pin.filter(|_| !self.ready.is_empty());
    }

    pub(crate) fn next_watch(&self) -> Option<NextWatch> {
        self.ready.front().copied()
    }

    /// Removes the next watch after it was delivered or cancelled. Returns the number of its
    /// events.
    pub(crate) fn finish_watch(&mut self) -> usize {
        let Some(finished) = self.ready.pop_front() else {
            return 0;
        };
        if self
            .ready
            .front()
            .is_none_or(|next| next.list != finished.list)
        {
            // No other watch needs this event list. A stream that is not read must not keep it.
            self.shared = SharedEventLists::default();
        }

        if self.ready.is_empty() {
            self.retained_commits = None;
            self.pin = None;
        }
        self.lists[finished.list as usize].len()
    }

    /// Returns the event list if another watch of the watcher set with the same options has already
    /// received it. `Some(None)` means that the filters exclude all events.
    pub(crate) fn shared_event_list(
        &self,
        ready: NextWatch,
        watch: &Watch,
    ) -> Option<Option<EventList>> {
        // The lists may be those of another set. And a watch that starts after the set's first
        // change must not receive the whole list.
        if self.shared.list != ready.list || self.first_revision(ready) < ready.from {
            return None;
        }
        self.shared.event_lists[watch.event_list_variant()].clone()
    }

    /// Creates the event list of a watch. Returns `None` if its filters exclude all events.
    /// Previous key-values are omitted for revisions up to `compact_revision`.
    pub(crate) fn make_event_list(
        &mut self,
        ready: NextWatch,
        watch: &Watch,
        compact_revision: i64,
        ring: &Ring,
    ) -> Result<Option<EventList>, MissingData> {
        let event_list = self.build(ready, watch, compact_revision, ring)?;
        // Other watches can reuse the list only if this one has not skipped any of its changes.
        if self.first_revision(ready) >= ready.from {
            if self.shared.list != ready.list {
                self.shared = SharedEventLists {
                    list: ready.list,
                    ..SharedEventLists::default()
                };
            }
            self.shared.event_lists[watch.event_list_variant()] = Some(event_list.clone());
        }
        Ok(event_list)
    }

    /// Returns the revision of the first change for the watcher set of `ready`.
    fn first_revision(&self, ready: NextWatch) -> i64 {
        self.lists[ready.list as usize]
            .first()
            .map_or(self.last_revision, |change_ref| {
                self.revisions[change_ref.commit as usize]
            })
    }

    fn build(
        &self,
        ready: NextWatch,
        watch: &Watch,
        compact_revision: i64,
        ring: &Ring,
    ) -> Result<Option<EventList>, MissingData> {
        let list = &self.lists[ready.list as usize];
        let mut items = Vec::with_capacity(list.len());
        let mut missing = Vec::new();

        for change_ref in list {
            let revision = self.revisions[change_ref.commit as usize];
            if revision < ready.from {
                continue;
            }

            let commit = match &self.retained_commits {
                Some(commits) => commits.get(change_ref.commit as usize),
                None => ring.get(revision),
            };
            let Some(commit) = commit else {
                return Err(MissingData::CommitsEvicted(revision));
            };

            let change = &commit.changes[change_ref.change as usize];
            let filtered = match change.kind {
                EventKind::Put => watch.filters.no_put,
                EventKind::Delete => watch.filters.no_delete,
            };
            if filtered {
                continue;
            }

            let mut prev = None;
            if watch.prev_kv && revision > compact_revision {
                match change.prev() {
                    Ok(kv) => prev = kv.cloned(),
                    Err(PrevKvNotLoaded) => missing.push((commit.clone(), change_ref.change)),
                }
            }
            items.push(WatchEvent {
                commit: commit.clone(),
                change: change_ref.change,
                prev,
            });
        }

        if missing.is_empty() {
            Ok(EventList::new(items))
        } else {
            Err(MissingData::PrevKvsNotLoaded(missing))
        }
    }
}
