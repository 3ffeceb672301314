//! Computes the hash of the store's records for etcd's `HashKV` request. Members compare these
//! hashes to find data inconsistency.
//!
//! `hash_kv` returns the same hash as etcd (`server/storage/mvcc/hash.go`) for the same history.
//! This holds at every revision that is not compacted, also while a compaction is running, and at
//! the revisions of the last compactions.
//!
//! The hash covers every record after the compaction revision, up to the requested revision. Of the
//! older records it covers only those that are still the current version of their key at the
//! requested revision. The records come from a snapshot of the engine, followed by the *tail*: the
//! recent events that the engine may not have yet.

use std::collections::HashMap;
use std::ops::ControlFlow;

use metastore_engine::{EngineSnapshot, Keyspace};
use metastore_proto::KeyRange;

use crate::Error;
use crate::compaction_hashes::{CompactionHash, HashCompleteness};
use crate::event::Event;
use crate::query::Direction;
use crate::read::scan::{Scan, ScanControl};
use crate::recent_events::RecentChanges;
use crate::record;
use crate::revision::Revision;
use crate::shared::StoreInner;

/// The name of etcd's bucket for revisions. etcd hashes this name first.
const BUCKET: &[u8] = b"key";
/// Number of records that are checked against the index per lock.
const RECORDS_PER_LOCK: usize = 128;
/// Size of the records that are copied before they are checked against the index.
const MAX_COPIED_BYTES: usize = 1 << 20;

/// etcd's hash of the keyspace, and the revisions that it covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HashKv {
    /// The crc32c as in `server/storage/mvcc/hash.go`.
    pub hash: u32,
    /// The compaction revision at the time of the computation; -1 if never compacted.
    pub compact_revision: i64,
    /// The newest revision that the hash covers.
    pub hash_revision: i64,
    /// The newest revision at the time of the request.
    pub current_revision: i64,
}

/// Hashes records in the order of their revisions, and omits those that etcd omits.
struct Hasher<'s> {
    shared: &'s StoreInner,
    hash: u32,
    compact_revision: i64,
    revision: i64,
    /// Whether any key exists at `revision`. Keys that this revision has deleted and put again do
    /// not count, because etcd treats them as deleted. The case without any key is special in etcd:
    /// it then hashes all older puts that the last compaction has kept, although none of them is
    /// current.
    has_live_keys: bool,
    /// Records at or before the compaction revision. The index decides later whether they are
    /// included.
    pending: Vec<(Revision, Vec<u8>)>,
    pending_bytes: usize,
}

impl StoreInner {
    /// See [`crate::Store::hash_kv`].
    pub(crate) fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        if revision < 0 {
            return Ok(self.hash_of_empty_store(revision));
        }
        if let Some(hash) = self.compaction.hash_at(revision) {
            return self.hash_of_compaction(hash);
        }

        // A pin keeps compactions from removing the versions at one revision, for a limited time.
        // The hash can need those at the requested revision and those at the compaction revision.
        let (pin, compact_pin, compact_revision, current) = {
            let _index = self.index.read();
            let read_revision = self.resolve_read_revision(revision, None)?;
            let compact_revision = self.compact_revision();
            (
                self.pins.pin(read_revision.at),
                self.pins.pin(compact_revision),
                compact_revision,
                read_revision.current,
            )
        };
        let revision = if revision == 0 { current } else { revision };

        let all_keys = KeyRange::decode(b"\0", b"\0");
        let live = self.count_at(all_keys, revision, &pin)?;
        // The tail is copied before the snapshot is taken, so that no change is missing in both.
        // The snapshot is then read only up to the start of the tail.
        let tail = self.unpersisted_events(revision);
        let view = self.engine.snapshot()?;
        let view_end = tail
            .first()
            .map_or(Revision::start_of(revision + 1), |event| event.revision);
        let has_live_keys = live > count_keys_put_after_delete(&*view, &tail, revision)?;

        let mut hasher = Hasher::new(self, compact_revision, revision, has_live_keys);
        // The pin of the compaction revision is needed only if the index is read at that revision,
        // which happens when no key exists. Otherwise a compaction may delete rows from here on,
        // because the snapshot still contains them.
        let compact_pin = (!hasher.has_live_keys).then_some(compact_pin);
        hasher.hash_snapshot(&*view, view_end)?;
        for event in &tail {
            hasher.add_record(event.revision, event.record())?;
        }
        hasher.flush_pending_records()?;

        // A compaction that has given up waiting for a pin may have removed versions from the index
        // during the computation. The hash could then be wrong, so the request fails.
        if !pin.is_valid() || compact_pin.is_some_and(|pin| !pin.is_valid()) {
            return Err(self.compacted_error());
        }
        Ok(HashKv {
            hash: hasher.hash,
            compact_revision,
            hash_revision: revision,
            current_revision: current,
        })
    }

    /// Returns the hash at a negative revision. etcd uses such a revision literally, so no record
    /// is included.
    fn hash_of_empty_store(&self, revision: i64) -> HashKv {
        let _index = self.index.read();
        HashKv {
            hash: crc32c::crc32c(BUCKET),
            compact_revision: self.compact_revision(),
            hash_revision: revision,
            current_revision: self.revision(),
        }
    }

    /// Returns the hash that a compaction has stored, and completes it first if necessary.
    fn hash_of_compaction(&self, compaction: CompactionHash) -> Result<HashKv, Error> {
        let (hash, current_revision) = match compaction.part {
            HashCompleteness::Complete(hash) => (hash, self.revision()),
            HashCompleteness::MissingPrefix(..) => {
                let (pin, current) = {
                    let _index = self.index.read();
                    let read_revision = self.resolve_read_revision(compaction.revision, None)?;
                    (self.pins.pin(compaction.revision), read_revision.current)
                };
                let hash = self.complete_hash(compaction)?;
                if !pin.is_valid() {
                    return Err(self.compacted_error());
                }
                (hash, current)
            }
        };
        Ok(HashKv {
            hash,
            compact_revision: compaction.previous,
            hash_revision: compaction.revision,
            current_revision,
        })
    }

    /// Returns the whole hash of a compaction. If the compaction has hashed only the changes since
    /// the previous one, this hashes the older records, and combines both. That must happen before
    /// the next compaction removes any rows.
    pub(crate) fn complete_hash(&self, compaction: CompactionHash) -> Result<u32, Error> {
        match compaction.part {
            HashCompleteness::Complete(hash) => Ok(hash),
            HashCompleteness::MissingPrefix(tail, bytes) => {
                // `has_live_keys` is true, because a compaction that keeps nothing already has its
                // complete hash from `hash_before_compaction`.
                let mut hasher = Hasher::new(self, compaction.previous, compaction.revision, true);
                let end = Revision::start_of(compaction.previous + 1);
                hasher.hash_snapshot(&*self.engine.snapshot()?, end)?;
                hasher.flush_pending_records()?;
                Ok(crc32c::crc32c_combine(hasher.hash, tail, bytes))
            }
        }
    }

    /// Returns the hash at `revision` if it must be computed before a compaction there removes any
    /// rows. That is the case if the compaction keeps nothing, neither an existing key nor a
    /// deletion at its own revision, because etcd's hash then includes the records that it removes.
    /// Otherwise returns `None`: the older records in the hash are kept, and can be hashed later.
    pub(crate) fn hash_before_compaction(
        &self,
        previous: i64,
        revision: i64,
    ) -> Result<Option<u32>, Error> {
        if self.has_live_key(revision)? || self.has_deletion_at(revision)? {
            return Ok(None);
        }
        let mut hasher = Hasher::new(self, previous, revision, false);
        hasher.hash_snapshot(&*self.engine.snapshot()?, Revision::start_of(revision + 1))?;
        hasher.flush_pending_records()?;
        Ok(Some(hasher.hash))
    }

    fn has_live_key(&self, at: i64) -> Result<bool, Error> {
        let mut any = false;
        let mut scan = Scan::new(KeyRange::decode(b"\0", b"\0"), at, Direction::Ascending);
        while !scan.is_done() {
            scan.step(self, 1, &mut |_| {
                any = true;
                ScanControl::Stop
            })?;
        }
        Ok(any)
    }

    fn has_deletion_at(&self, main: i64) -> Result<bool, Error> {
        let mut any = false;
        let from = Revision::start_of(main).to_key();
        let to = Revision::start_of(main + 1).to_key();
        self.engine
            .scan(Keyspace::Record, &from, Some(&to), &mut |_, row| {
                any |= record::is_deletion(row);
                ControlFlow::Continue(())
            })?;
        Ok(any)
    }

    /// Returns the changes up to main revision `revision` that may be missing in the engine. A
    /// snapshot of the engine that is created after this call contains all earlier changes.
    fn unpersisted_events(&self, revision: i64) -> Vec<Event> {
        loop {
            if self.recent.read().has_unpersisted_run() {
                // Copying the events of a large deletion would need much memory, so this waits
                // until the engine has them. If the engine fails, they are copied after all.
                let _ = self.persister.wait_until_persisted();
            }
            if let Some(events) = self.copy_unpersisted_events(revision) {
                return events;
            }
        }
    }

    /// Copies the changes up to main revision `revision` that the engine does not have yet. Returns
    /// `None` if the caller must try again: a run of deletions has reached the engine meanwhile,
    /// and a compaction has removed it from the index.
    fn copy_unpersisted_events(&self, revision: i64) -> Option<Vec<Event>> {
        let mut events = Vec::new();
        // Each run of deletions, with the number of events before it.
        let mut runs = Vec::new();
        {
            let recent = self.recent.read();
            let mut at = recent.first_unpersisted();
            while let Some(changes) = recent.changes_from_sequence(at) {
                match changes {
                    RecentChanges::Events(some) => {
                        let covered = some.partition_point(|event| event.revision.main <= revision);
                        events.extend_from_slice(&some[..covered]);
                        at += covered as u64;
                        if covered < some.len() {
                            break;
                        }
                    }
                    RecentChanges::Run(run) if run.start.main <= revision => {
                        runs.push((events.len(), run.clone()));
                        at += u64::from(run.count);
                    }
                    RecentChanges::Run(_) => break,
                }
            }
        }
        if runs.is_empty() {
            return Some(events);
        }

        // The events of the runs are created from the index, now that `recent` is unlocked.
        let mut tail = Vec::new();
        let mut copied = 0;
        for (before, run) in runs {
            tail.extend_from_slice(&events[copied..before]);
            copied = before;
            if !self.append_run_events(&run, run.start, &mut tail) {
                return None;
            }
        }
        tail.extend_from_slice(&events[copied..]);
        Some(tail)
    }
}

/// Returns how many keys main revision `revision` first deleted and then put again. `tail` contains
/// the changes that are missing in the engine.
fn count_keys_put_after_delete(
    view: &dyn EngineSnapshot,
    tail: &[Event],
    revision: i64,
) -> Result<i64, Error> {
    // For each key that was put, the sub revisions of its last put and of its last deletion. The
    // puts are collected first, because the size of a request limits their number, but not that of
    // the deletions.
    let mut puts: HashMap<Box<[u8]>, (u32, Option<u32>)> = HashMap::new();
    visit_revision(view, tail, revision, &mut |sub, key, is_deletion| {
        if !is_deletion {
            puts.insert(key.into(), (sub, None));
        }
    })?;
    if puts.is_empty() {
        return Ok(0);
    }

    visit_revision(view, tail, revision, &mut |sub, key, is_deletion| {
        if is_deletion && let Some((_, deletion)) = puts.get_mut(key) {
            *deletion = Some(sub);
        }
    })?;

    let is_back = |(put, deletion): &&(u32, Option<u32>)| deletion.is_some_and(|at| at < *put);
    Ok(puts.values().filter(is_back).count() as i64)
}

/// Calls `visit` for each change of one main revision, with the sub revision, the key, and whether
/// the change is a deletion.
fn visit_revision(
    view: &dyn EngineSnapshot,
    tail: &[Event],
    main: i64,
    visit: &mut dyn FnMut(u32, &[u8], bool),
) -> Result<(), Error> {
    let mut visit = |at: Revision, row: &[u8]| {
        if let Some(key) = record::key_range(row) {
            let key = &row[key.start as usize..key.end as usize];
            visit(at.sub, key, record::is_deletion(row));
        }
    };

    let end = Revision::start_of(main + 1);
    let end = tail.first().map_or(end, |event| event.revision.min(end));
    let from = Revision::start_of(main).to_key();
    view.scan(
        Keyspace::Record,
        &from,
        Some(&end.to_key()),
        &mut |key, row| {
            if let Some(at) = Revision::from_key(key) {
                visit(at, row);
            }
            ControlFlow::Continue(())
        },
    )?;

    for event in tail.iter().filter(|event| event.revision.main == main) {
        visit(event.revision, event.record());
    }
    Ok(())
}

impl<'s> Hasher<'s> {
    fn new(
        shared: &'s StoreInner,
        compact_revision: i64,
        revision: i64,
        has_live_keys: bool,
    ) -> Self {
        Self {
            shared,
            hash: crc32c::crc32c(BUCKET),
            compact_revision,
            revision,
            has_live_keys,
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Adds the records of `view` before revision `end`.
    fn hash_snapshot(&mut self, view: &dyn EngineSnapshot, end: Revision) -> Result<(), Error> {
        let mut failed = Ok(());
        view.scan(
            Keyspace::Record,
            &[],
            Some(&end.to_key()),
            &mut |key, row| {
                failed = match Revision::from_key(key) {
                    Some(revision) => self.add_record(revision, row),
                    None => Err(Error::Corrupt("a record's key is unreadable".to_owned())),
                };
                match failed {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            },
        )?;
        failed
    }

    fn add_record(&mut self, revision: Revision, row: &[u8]) -> Result<(), Error> {
        // An empty record marks where a restore has raised the revision. It has no key and is never
        // removed, so it is always included.
        if revision.main > self.compact_revision || row.is_empty() {
            self.flush_pending_records()?;
            self.add(revision, row);
            return Ok(());
        }

        // A compaction keeps no deletions except at its own revision, and etcd omits those.
        if !record::is_deletion(row) {
            self.pending.push((revision, row.to_vec()));
            self.pending_bytes += row.len();
            if self.pending.len() == RECORDS_PER_LOCK || self.pending_bytes >= MAX_COPIED_BYTES {
                self.flush_pending_records()?;
            }
        }
        Ok(())
    }

    /// Hashes those pending records that are the current version of their key at `revision`, or at
    /// the compaction revision if no key exists (see `has_live_keys`). Drops the others.
    fn flush_pending_records(&mut self) -> Result<(), Error> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let pending = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;

        let at = if self.has_live_keys {
            self.revision
        } else {
            self.compact_revision
        };
        let mut is_included = Vec::with_capacity(pending.len());
        {
            let index = self.shared.index.read();
            for (revision, row) in &pending {
                let key = record::key_range(row)
                    .ok_or_else(|| Error::Corrupt("a record is unreadable".to_owned()))?;
                let entry = index.tree.get(&row[key.start as usize..key.end as usize]);
                let version = entry.and_then(|entry| entry.at(at));
                is_included.push(version.is_some_and(|version| version.revision() == *revision));
            }
        }

        for ((revision, row), is_included) in pending.iter().zip(is_included) {
            if is_included {
                self.add(*revision, row);
            }
        }
        Ok(())
    }

    fn add(&mut self, revision: Revision, row: &[u8]) {
        self.hash = hash_record(self.hash, revision, row).0;
    }
}

/// Adds a record to a hash in etcd's format. Returns the new hash and the number of added bytes.
pub(crate) fn hash_record(hash: u32, revision: Revision, row: &[u8]) -> (u32, usize) {
    // etcd's key is the main revision, an underscore and the sub revision. A deletion has the
    // suffix `t`.
    let mut key = [b'_'; 18];
    key[..8].copy_from_slice(&revision.main.to_be_bytes());
    key[9..17].copy_from_slice(&u64::from(revision.sub).to_be_bytes());
    key[17] = b't';
    let len = if record::is_deletion(row) { 18 } else { 17 };
    let hash = crc32c::crc32c_append(hash, &key[..len]);
    (crc32c::crc32c_append(hash, row), len + row.len())
}
