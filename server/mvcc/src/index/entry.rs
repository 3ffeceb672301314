//! An entry of the key index: the versions of one key. These are the current version, and those
//! that were superseded since the last compaction. Writes add versions, reads select the one at
//! their revision, and compactions remove the old ones.

use std::sync::Arc;

use crate::event::PrevKv;
use crate::index::old_versions::OldVersions;
use crate::index::version::Version;
use crate::revision::Revision;

/// Limits which versions one step of a compaction removes. Versions that a compaction does not keep
/// are called garbage.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GarbageBounds {
    /// The main revision of the compaction.
    pub(crate) at: i64,
    /// Only versions that were written before this revision are removed, because the compaction has
    /// not hashed the later ones yet.
    pub(crate) below: Revision,
}

/// All versions of a key. Keep this type small: there may be tens of millions.
#[derive(Debug, Clone)]
pub(crate) struct KeyVersions {
    /// The encoded key-value of `current`, if it is cached. Always None for a deletion.
    pub(crate) value: Option<Arc<[u8]>>,
    /// The superseded versions that were not compacted yet.
    pub(crate) older: Option<Box<OldVersions>>,
    pub(crate) current: Version,
    /// The lease of `current`.
    pub(crate) lease: i64,
}

impl KeyVersions {
    /// Returns whether the key exists, that is, its newest version is not a deletion.
    pub(crate) fn is_live(&self) -> bool {
        self.current.is_live()
    }

    pub(crate) fn version_count(&self) -> usize {
        1 + self.older.as_ref().map_or(0, |older| older.len())
    }

    /// Returns the versions from main revision `from` on, oldest first.
    pub(crate) fn since(&self, from: i64) -> impl Iterator<Item = &Version> {
        let is_changed = self.current.main >= from;
        let older = self.older.iter().filter(move |_| is_changed);
        let current = is_changed.then_some(&self.current);
        older
            .flat_map(move |older| older.since(from))
            .chain(current)
    }

    /// Returns the length of the current record; 0 if the key is deleted.
    pub(crate) fn live_record_len(&self) -> u32 {
        if self.is_live() {
            self.current.record_len
        } else {
            0
        }
    }

    /// Returns the newest version at main revision `at`. It can be a deletion.
    pub(crate) fn at(&self, at: i64) -> Option<&Version> {
        if self.current.main <= at {
            return Some(&self.current);
        }
        self.older.as_ref()?.at(at)
    }

    /// Returns the newest version at main revision `at`, if the key existed then.
    pub(crate) fn live_at(&self, at: i64) -> Option<&Version> {
        self.at(at).filter(|version| version.is_live())
    }

    /// Returns the newest version before `revision`.
    pub(crate) fn before(&self, revision: Revision) -> Option<&Version> {
        if self.current.revision() < revision {
            return Some(&self.current);
        }
        self.older.as_ref()?.before(revision)
    }

    /// Returns the previous key-value that a watcher receives for an event of transaction `main`.
    /// It ignores what the transaction itself wrote, because etcd reads it at the previous
    /// revision.
    pub(crate) fn prev_for_transaction(&self, main: i64) -> PrevKv {
        match self.before(Revision::start_of(main)) {
            Some(version) if version.is_live() => PrevKv::Stored(version.revision()),
            _ => PrevKv::None,
        }
    }

    /// Makes `version` the current one. The caller updates the cached value.
    pub(crate) fn push_version(&mut self, version: Version, lease: i64) {
        debug_assert!(self.current.revision() < version.revision());
        let superseded = std::mem::replace(&mut self.current, version);
        self.lease = lease;
        match &mut self.older {
            Some(older) => older.push(superseded),
            None => self.older = Some(Box::new(OldVersions::One(superseded))),
        }
    }

    /// Moves up to `max` superseded versions to `out`, oldest first: those within `bounds` that the
    /// compaction does not keep. Returns whether no such version is left. `current` always remains,
    /// even if the compaction does not keep it; [`KeyVersions::is_garbage`] detects that case.
    ///
    /// A compaction keeps the newest version at or before its revision, and all later ones. If that
    /// version is a deletion, it is kept only if it was written at exactly that revision, so that a
    /// watcher that starts there receives it (etcd's `key_index.go`). That watcher reads it from
    /// the engine, so `is_garbage` lets the index drop it if the key has no later version.
    pub(crate) fn drain_garbage(
        &mut self,
        bounds: GarbageBounds,
        max: usize,
        out: &mut Vec<Version>,
    ) -> bool {
        let GarbageBounds { at, below } = bounds;
        let Some(older) = &mut self.older else {
            return true;
        };

        // `keep_from` is the revision of the oldest version that stays in the entry.
        let keep_from = if self.current.main <= at {
            self.current.revision()
        } else {
            match older.at(at) {
                None => return true,
                Some(version) if version.is_live() || version.main == at => version.revision(),
                Some(deletion) => Revision {
                    main: deletion.main,
                    sub: deletion.sub + 1,
                },
            }
        };

        let done = older.drain_before(keep_from.min(below), max, out);
        if older.is_empty() {
            self.older = None;
        }
        done
    }

    pub(crate) fn has_version(&self, revision: Revision) -> bool {
        let version = self.before(revision.next());
        version.is_some_and(|version| version.revision() == revision)
    }

    /// Returns whether the compaction can remove the whole entry: its only version is a deletion
    /// within `bounds`.
    pub(crate) fn is_garbage(&self, bounds: GarbageBounds) -> bool {
        !self.is_live()
            && self.current.main <= bounds.at
            && self.current.revision() < bounds.below
            && self.older.is_none()
    }
}
