//! The interface through which watches read the store, and the types in which they get its changes.
//! In a member, the only [`EventSource`] is `mvcc::Store`; tests have their own.
//!
//! A [`Commit`] is all changes of one revision; it is unrelated to the commit of a raft entry.
//! Commits come in the order of their revisions, and are shared by all streams. They are complete,
//! unless the caller has asked only for some ranges.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use metastore_mvcc::{Event, EventKind, EventLimits, PrevKv, Revision, Store};

use crate::key_range::KeyRange;

/// All changes of one main revision.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) revision: i64,
    /// Its approximate memory usage in bytes.
    pub(crate) bytes: usize,
    pub(crate) changes: Box<[Change]>,
}

/// A put or a deletion of one key.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) kind: EventKind,
    /// The encoded `mvccpb.KeyValue`.
    pub(crate) kv: Arc<[u8]>,
    /// The position of the key in `kv`.
    key: Range<u32>,
    prev: PrevKv,
    /// The previous key-value, after it was loaded once for all watches.
    loaded_prev: OnceLock<Option<Arc<[u8]>>>,
}

/// The commits that one read of the store has returned.
#[derive(Debug, Default)]
pub(crate) struct PastCommits {
    pub(crate) commits: Vec<Arc<Commit>>,
    /// `commits` contains all commits from the requested revision up to this one.
    pub(crate) through: i64,
}

/// Some changes of a commit that is too large to be read at once.
#[derive(Debug, Default)]
pub(crate) struct CommitPart {
    pub(crate) changes: Vec<Change>,
    /// The position of the next part, if there may be one.
    pub(crate) next: Option<Revision>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PastReadError {
    /// The first commit has more than [`EventLimits::revision_events`] changes, and must be read in
    /// parts.
    LargeCommit,
    /// Some of the requested commits are compacted. The field is the compaction revision.
    Compacted(i64),
    /// The store has failed, with this message.
    Failed(String),
}

/// Delays the removal of compacted commits until it is dropped, or until the compaction's timeout
/// for such pins has passed.
pub(crate) type CommitPin = Arc<dyn fmt::Debug + Send + Sync>;

/// The functions of the store that watches need.
pub(crate) trait EventSource: Send + Sync + 'static {
    fn revision(&self) -> i64;
    /// Returns the compaction revision; -1 if never compacted.
    fn compact_revision(&self) -> i64;
    /// Returns commits from revision `from` on: at least one, if it exists.
    fn past_commits(&self, from: i64, limits: &EventLimits) -> Result<PastCommits, PastReadError>;
    /// Returns commits from revision `from` on that contain only the changes in some ranges.
    /// Returns `None` if that is impossible or too expensive, so that the caller must use
    /// [`EventSource::past_commits`] instead.
    fn past_commits_in_ranges(
        &self,
        ranges: &[KeyRange],
        from: i64,
        limits: &EventLimits,
    ) -> Result<Option<PastCommits>, PastReadError>;
    /// Returns changes of the commit `from.main`, starting at `from`: at least one, if it exists.
    fn commit_part(
        &self,
        from: Revision,
        limits: &EventLimits,
    ) -> Result<CommitPart, PastReadError>;
    /// Keeps the commits from revision `from` on available for reads with
    /// [`EventLimits::compacted`].
    fn pin(&self, from: i64) -> CommitPin;
    /// Returns the encoded key-value that was written at a revision.
    fn kv_at(&self, revision: Revision) -> Result<Option<Arc<[u8]>>, PastReadError>;
    /// Returns whether reads never wait for a disk, so that they need no thread for blocking work.
    fn is_in_memory(&self) -> bool;
}

/// The previous key-value is in the store, and [`Change::load_prev_kv`] must read it first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PrevKvNotLoaded;

impl Change {
    pub(crate) fn new(kind: EventKind, kv: Arc<[u8]>, key: Range<usize>, prev: PrevKv) -> Self {
        let offset = |at: usize| u32::try_from(at).expect("a key-value is smaller than 4 GiB");
        Self {
            kind,
            kv,
            key: offset(key.start)..offset(key.end),
            prev,
            loaded_prev: OnceLock::new(),
        }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.kv[self.key.start as usize..self.key.end as usize]
    }

    /// Returns the previous key-value, unless it must be loaded first.
    pub(crate) fn prev(&self) -> Result<Option<&Arc<[u8]>>, PrevKvNotLoaded> {
        match &self.prev {
            PrevKv::None | PrevKv::Unknown => Ok(None),
            PrevKv::InMemory(kv) => Ok(Some(kv)),
            PrevKv::Stored(_) => self
                .loaded_prev
                .get()
                .map(Option::as_ref)
                .ok_or(PrevKvNotLoaded),
        }
    }

    /// Loads the previous key-value, so that `prev` returns it. If it was compacted, the event has
    /// none. Can wait for a disk.
    pub(crate) fn load_prev_kv(&self, source: &dyn EventSource) -> Result<(), PastReadError> {
        if let (PrevKv::Stored(revision), None) = (&self.prev, self.loaded_prev.get()) {
            let kv = match source.kv_at(*revision) {
                Err(PastReadError::Compacted(_)) => None,
                other => other?,
            };
            // Another task may have set the same value meanwhile.
            let _ = self.loaded_prev.set(kv);
        }
        Ok(())
    }

    fn memory_cost(&self) -> usize {
        let prev = match &self.prev {
            PrevKv::InMemory(kv) => kv.len(),
            // The previous key-value will probably be loaded, and have about the same size as the
            // new one.
            PrevKv::Stored(_) => self.kv.len(),
            PrevKv::None | PrevKv::Unknown => 0,
        };
        size_of::<Self>() + self.kv.len() + prev
    }
}

impl Commit {
    pub(crate) fn new(revision: i64, changes: Box<[Change]>) -> Self {
        Self {
            revision,
            bytes: changes.iter().map(Change::memory_cost).sum(),
            changes,
        }
    }
}

/// Returns an error if a compaction has started during a read from revision `from` on, so that the
/// result may be incomplete. If the caller accepts compacted commits, there is no error, because
/// the source itself has checked that none was removed.
pub(crate) fn check_compaction(
    source: &dyn EventSource,
    from: i64,
    limits: &EventLimits,
) -> Result<(), PastReadError> {
    let compact_revision = source.compact_revision();
    if from < compact_revision && !limits.compacted {
        return Err(PastReadError::Compacted(compact_revision));
    }
    Ok(())
}

/// Groups changes by their main revision.
fn commits_of(events: Vec<Event>) -> Vec<Arc<Commit>> {
    let mut commits = Vec::with_capacity(events.len());
    let mut events = events.into_iter().peekable();
    while let Some(first) = events.next() {
        let main = first.revision.main;
        let mut changes = vec![change_of(first)];
        while let Some(event) = events.next_if(|event| event.revision.main == main) {
            changes.push(change_of(event));
        }
        commits.push(Arc::new(Commit::new(main, changes.into())));
    }
    commits
}

fn change_of(event: Event) -> Change {
    let key = event.key_range();
    Change::new(event.kind, event.kv, key, event.prev)
}

impl From<metastore_mvcc::Error> for PastReadError {
    fn from(error: metastore_mvcc::Error) -> Self {
        match error {
            metastore_mvcc::Error::Compacted { compact_revision } => {
                Self::Compacted(compact_revision)
            }
            other => Self::Failed(other.to_string()),
        }
    }
}

impl EventSource for Store {
    fn revision(&self) -> i64 {
        Store::revision(self)
    }

    fn compact_revision(&self) -> i64 {
        Store::compact_revision(self)
    }

    fn past_commits(&self, from: i64, limits: &EventLimits) -> Result<PastCommits, PastReadError> {
        let page = self.events(from, limits)?;
        // The store has stopped before the first revision although it exists, so that revision has
        // too many events.
        if page.next == from && from <= page.revision {
            return Err(PastReadError::LargeCommit);
        }
        Ok(PastCommits {
            through: (page.next - 1).min(page.revision),
            commits: commits_of(page.events),
        })
    }

    fn past_commits_in_ranges(
        &self,
        ranges: &[KeyRange],
        from: i64,
        limits: &EventLimits,
    ) -> Result<Option<PastCommits>, PastReadError> {
        let ranges = ranges
            .iter()
            .map(|range| metastore_proto::KeyRange::decode(&range.from, range.to.encode()));
        let page = self.key_events(&ranges.collect::<Vec<_>>(), from, limits)?;
        Ok(page.map(|page| PastCommits {
            through: page.next - 1,
            commits: commits_of(page.events),
        }))
    }

    fn commit_part(
        &self,
        from: Revision,
        limits: &EventLimits,
    ) -> Result<CommitPart, PastReadError> {
        let (events, next) = self.revision_events(from, limits)?;
        let changes = events.into_iter().map(change_of).collect();
        Ok(CommitPart { changes, next })
    }

    fn pin(&self, from: i64) -> CommitPin {
        Arc::new(self.pin_events(from))
    }

    fn kv_at(&self, revision: Revision) -> Result<Option<Arc<[u8]>>, PastReadError> {
        Ok(Store::value_at(self, revision)?)
    }

    fn is_in_memory(&self) -> bool {
        false
    }
}
