//! A store for tests: everything is in memory, and nothing happens in the background.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use metastore_mvcc::{EventKind, EventLimits, PrevKv, Revision};
use metastore_proto::mvccpb::KeyValue;
use parking_lot::Mutex;
use prost::Message;

use crate::event_source::{
    Change, Commit, CommitPart, CommitPin, EventSource, PastCommits, PastReadError,
};

#[derive(Debug, Clone)]
pub(super) enum Op {
    Put(String, String),
    Delete(String),
}

pub(super) fn put(key: &str, value: &str) -> Op {
    Op::Put(key.into(), value.into())
}

pub(super) fn delete(key: &str) -> Op {
    Op::Delete(key.into())
}

#[derive(Default)]
pub(super) struct TestStore {
    state: Mutex<StoreContent>,
    /// Makes streams read commits on other threads.
    pub(super) slow: AtomicBool,
    /// Makes previous key-values of following commits available only by their revision.
    pub(super) hide_prevs: AtomicBool,
    pub(super) broken: AtomicBool,
    /// Number of reads of commits.
    pub(super) reads: AtomicUsize,
    pub(super) value_reads: AtomicUsize,
}

#[derive(Default)]
struct StoreContent {
    /// The commits from revision 2 on.
    commits: Vec<Vec<Logged>>,
    log: Arc<Vec<Logged>>,
    /// The newest version of each key.
    newest: BTreeMap<String, (Revision, KeyValue)>,
    values: BTreeMap<Revision, KeyValue>,
    compact_revision: Option<i64>,
}

/// A change with its previous value.
#[derive(Debug, Clone)]
pub(super) struct Logged {
    pub(super) kind: EventKind,
    pub(super) kv: KeyValue,
    pub(super) prev_kv: Option<KeyValue>,
    prev: PrevKv,
}

impl Logged {
    fn change(&self, with_prev: bool) -> Change {
        let prev = if with_prev {
            self.prev.clone()
        } else {
            PrevKv::Unknown
        };
        let key = 2..2 + self.kv.key.len();
        Change::new(self.kind, self.kv.encode_to_vec().into(), key, prev)
    }
}

impl TestStore {
    fn check_disk(&self) -> Result<(), PastReadError> {
        if self.broken.load(Ordering::Relaxed) {
            return Err(PastReadError::Failed("the disk has failed".into()));
        }
        Ok(())
    }

    /// Commits a transaction. Deletions of keys that do not exist are ignored.
    pub(super) fn commit(&self, ops: &[Op]) -> i64 {
        let mut state = self.state.lock();
        let state = &mut *state;
        let main = state.commits.len() as i64 + 2;
        let mut changes = Vec::new();
        for op in ops {
            let at = Revision {
                main,
                sub: changes.len() as u32,
            };
            let (key, value) = match op {
                Op::Put(key, value) => (key, Some(value)),
                Op::Delete(key) => (key, None),
            };
            let prev_kv = state.newest.remove(key);
            let prev = match &prev_kv {
                None => PrevKv::None,
                Some((revision, _)) if self.hide_prevs.load(Ordering::Relaxed) => {
                    PrevKv::Stored(*revision)
                }
                Some((_, kv)) => PrevKv::InMemory(kv.encode_to_vec().into()),
            };

            let prev_kv = prev_kv.map(|(_, kv)| kv);
            let mut kv = KeyValue {
                key: key.clone().into(),
                mod_revision: main,
                ..KeyValue::default()
            };
            let kind = match value {
                None if prev_kv.is_none() => continue,
                None => EventKind::Delete,
                Some(value) => {
                    kv.value = value.clone().into();
                    kv.create_revision = prev_kv.as_ref().map_or(main, |kv| kv.create_revision);
                    kv.version = prev_kv.as_ref().map_or(1, |kv| kv.version + 1);
                    state.newest.insert(key.clone(), (at, kv.clone()));
                    state.values.insert(at, kv.clone());
                    EventKind::Put
                }
            };
            changes.push(Logged {
                kind,
                kv,
                prev_kv,
                prev,
            });
        }
        if changes.is_empty() {
            return main - 1;
        }
        Arc::make_mut(&mut state.log).extend(changes.iter().cloned());
        state.commits.push(changes);
        main
    }

    /// Returns all changes, including compacted ones.
    pub(super) fn log(&self) -> Arc<Vec<Logged>> {
        self.state.lock().log.clone()
    }

    pub(super) fn compact(&self, revision: i64) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.compact_revision = state.compact_revision.max(Some(revision));
        // The version of each key at the compaction revision is kept.
        let mut valid = BTreeMap::new();
        for (at, kv) in state.values.iter().filter(|(at, _)| at.main <= revision) {
            valid.insert(kv.key.clone(), *at);
        }
        state
            .values
            .retain(|at, kv| at.main > revision || valid.get(&kv.key) == Some(at));
    }
}

impl EventSource for TestStore {
    fn revision(&self) -> i64 {
        self.state.lock().commits.len() as i64 + 1
    }

    fn compact_revision(&self) -> i64 {
        self.state.lock().compact_revision.unwrap_or(-1)
    }

    fn past_commits(&self, from: i64, limits: &EventLimits) -> Result<PastCommits, PastReadError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.check_disk()?;
        let state = self.state.lock();
        if let Some(revision) = state.compact_revision.filter(|revision| from < *revision) {
            return Err(PastReadError::Compacted(revision));
        }
        let mut past = PastCommits {
            commits: Vec::new(),
            through: state.commits.len() as i64 + 1,
        };
        let (mut bytes, mut events) = (0, 0);
        let first = usize::try_from(from.max(2) - 2).unwrap();
        for (commit, at) in state.commits.iter().skip(first).zip(first as i64 + 2..) {
            if commit.len() > limits.revision_events {
                if at == from {
                    return Err(PastReadError::LargeCommit);
                }
                past.through = at - 1;
                break;
            }
            let changes = commit.iter().map(|logged| {
                bytes += logged.kv.encoded_len();
                events += 1;
                logged.change(limits.with_prev)
            });
            let changes = changes.collect();
            past.commits.push(Arc::new(Commit::new(at, changes)));
            if bytes >= limits.bytes || events >= limits.events {
                past.through = at;
                break;
            }
        }
        Ok(past)
    }

    fn past_commits_in_ranges(
        &self,
        _: &[crate::key_range::KeyRange],
        _: i64,
        _: &EventLimits,
    ) -> Result<Option<PastCommits>, PastReadError> {
        Ok(None)
    }

    fn commit_part(
        &self,
        from: Revision,
        limits: &EventLimits,
    ) -> Result<CommitPart, PastReadError> {
        self.check_disk()?;
        let state = self.state.lock();
        if let Some(revision) = state.compact_revision
            && from.main < revision
        {
            return Err(PastReadError::Compacted(revision));
        }
        let commit_changes = &state.commits[usize::try_from(from.main - 2).unwrap()];
        // Parts of two changes are enough to interrupt a commit anywhere.
        let start = from.sub as usize;
        let end = commit_changes.len().min(start + 2);
        let changes = commit_changes[start..end].iter();
        let next = Revision {
            sub: end as u32,
            ..from
        };
        Ok(CommitPart {
            changes: changes
                .map(|logged| logged.change(limits.with_prev))
                .collect(),
            next: (end < commit_changes.len()).then_some(next),
        })
    }

    /// A compaction of this store removes its commits at once.
    fn pin(&self, _from: i64) -> CommitPin {
        Arc::new(())
    }

    fn kv_at(&self, revision: Revision) -> Result<Option<Arc<[u8]>>, PastReadError> {
        self.value_reads.fetch_add(1, Ordering::Relaxed);
        self.check_disk()?;
        let state = self.state.lock();
        Ok(state
            .values
            .get(&revision)
            .map(|kv| kv.encode_to_vec().into()))
    }

    fn is_in_memory(&self) -> bool {
        !self.slow.load(Ordering::Relaxed)
    }
}
