//! Writes to the index: the effect of a put or a deletion on a key. The write transaction calls
//! these functions while it holds the lock of the index. Each write adds a version to the key,
//! updates the sums and the value cache, and appends an event to the open transaction.
//!
//! A large deletion creates no events. It records a run for each leaf instead (see `deletion_run`).

use std::ops::Range;
use std::sync::Arc;

use metastore_proto::KeyRange;

use crate::event::{Event, EventKind, PrevKv};
use crate::index::deletion_run::{DeletionRun, deletion_event};
use crate::index::usage_table::UsageTable;
use crate::index::{DeletedSizes, Index, KeyVersions, Leaf, PackedKey, Version};
use crate::record::{self, KeyValue};
use crate::revision::Revision;
use crate::size::revision_bytes;

/// The metadata of an existing key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    /// The revision that last changed the key.
    pub mod_revision: Revision,
    /// Number of writes since the key was created.
    pub version: i64,
    /// The lease; 0 for none.
    pub lease: i64,
}

impl KeyMeta {
    pub(crate) fn of(version: &Version, lease: i64) -> Self {
        Self {
            create_revision: version.create,
            mod_revision: version.revision(),
            version: version.version,
            lease,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutResult {
    /// The metadata before the put; `None` if the key did not exist.
    pub meta: Option<KeyMeta>,
    /// Refers to the replaced key-value, which [`crate::Txn::replaced_kv`] returns.
    pub prev: ReplacedKv,
}

/// Refers to the key-value that a put of the open transaction replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplacedKv {
    /// The revision of the put.
    pub(crate) by: Revision,
    /// The sub revision of the replaced change, if it belongs to the same transaction.
    pub(crate) txn_sub: Option<u32>,
}

/// Deleted keys, each with the lease that it had.
pub type LeasedKeys = Vec<(Box<[u8]>, i64)>;

/// The version that a write replaces.
struct ReplacedVersion {
    version: Version,
    lease: i64,
    value: Option<Arc<[u8]>>,
    /// The key-value from before the transaction. It is set only if this transaction has already
    /// written the key, because watchers must then receive it instead of the replaced version.
    outside: Option<PrevKv>,
}

impl ReplacedVersion {
    /// Returns the version that a write at `revision` replaces, and takes its cached value out of
    /// the entry.
    fn of(entry: &mut KeyVersions, revision: Revision) -> Self {
        let rewritten = entry.current.main == revision.main;
        Self {
            version: entry.current,
            lease: entry.lease,
            value: entry.value.take(),
            outside: rewritten.then(|| entry.prev_for_transaction(revision.main)),
        }
    }

    fn meta(&self) -> KeyMeta {
        KeyMeta::of(&self.version, self.lease)
    }

    /// Returns the sub revision of the replaced change, if it belongs to this transaction.
    fn replaced_in_txn(&self) -> Option<u32> {
        self.outside.is_some().then_some(self.version.sub)
    }

    /// Returns the previous key-value for the event. The value is moved, because cloning the `Arc`
    /// would have to wait until the processor has loaded its memory.
    fn into_prev(self) -> PrevKv {
        match (self.outside, self.value) {
            (Some(prev), _) => prev,
            _ if !self.version.is_live() => PrevKv::None,
            (None, Some(kv)) => PrevKv::InMemory(kv),
            (None, None) => PrevKv::Stored(self.version.revision()),
        }
    }
}

impl Index {
    /// Writes a key at `revision`, which must be the greatest one. `scratch` is a reusable buffer.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        lease: i64,
        revision: Revision,
        scratch: &mut Vec<u8>,
    ) -> PutResult {
        let caches = self.can_cache_value();
        let mut replaced = None;
        let mut written: Option<(Arc<[u8]>, Version)> = None;
        self.tree.edit(key, &mut |entry| {
            let old = entry.as_ref().map(|entry| entry.current);
            let (kv, version) = encode(key, value, lease, revision, old, scratch);
            written = Some((Arc::clone(&kv), version));
            let cached = caches.then_some(kv);
            match entry {
                Some(entry) => {
                    replaced = Some(ReplacedVersion::of(entry, revision));
                    entry.push_version(version, lease);
                    entry.value = cached;
                    None
                }
                None => Some(KeyVersions {
                    value: cached,
                    older: None,
                    current: version,
                    lease,
                }),
            }
        });
        let (kv, version) = written.expect("an edit calls back");

        self.tip = revision.main;
        if replaced.is_none() {
            self.count_key(key);
        }
        self.count_write(
            key,
            &version,
            replaced.as_ref().map(|replaced| &replaced.version),
        );
        let uncached = replaced
            .as_ref()
            .and_then(|replaced| replaced.value.as_ref())
            .map_or(0, |value| value.len());
        self.count_cached(if caches { kv.len() } else { 0 }, uncached);
        self.evict_for(kv.len());

        let live = replaced
            .as_ref()
            .filter(|replaced| replaced.version.is_live());
        let meta = live.map(ReplacedVersion::meta);
        let txn_sub = live.and_then(ReplacedVersion::replaced_in_txn);

        // If this revision creates the key, watchers receive no previous value, even if the same
        // revision deleted the key first.
        let replaced = replaced.filter(|_| version.create != revision.main);
        self.open.push(Event {
            kind: EventKind::Put,
            revision,
            key: record::key_range(&kv).expect("a record starts with its key"),
            kv,
            prev: replaced.map_or(PrevKv::None, ReplacedVersion::into_prev),
            lease,
        });

        PutResult {
            meta,
            prev: ReplacedKv {
                by: revision,
                txn_sub,
            },
        }
    }

    /// Deletes a single key, if it exists.
    pub(crate) fn delete_key(&mut self, key: &[u8], deletion: &mut Deletion<'_>) {
        let mut sizes = DeletedSizes::default();
        let Self {
            tree, open, usage, ..
        } = self;
        tree.edit(key, &mut |entry| {
            if let Some(entry) = entry.filter(|entry| entry.is_live()) {
                let key = PackedKey::from(key);
                open.push(deletion.delete_with_event(key, entry, &mut sizes, usage));
            }
            None
        });
        self.finish_deletion(deletion, &sizes);
    }

    /// Deletes the first existing keys of a range, at most those of one leaf. Returns false if
    /// there are none. For etcd's short form of a single key, the caller must use `delete_key`.
    pub(crate) fn delete_leaf(
        &mut self,
        key_range: KeyRange<&[u8]>,
        deletion: &mut Deletion<'_>,
    ) -> bool {
        let from = key_range.from;
        let to = key_range.bound();
        self.delete_in_leaf(from, to, deletion, &mut |leaf, range| {
            leaf.live_entry_bits(range.start, range.end)
        })
    }

    /// Deletes the first of `keys`, which are in ascending order, and those of the others that are
    /// in the same leaf. Returns the keys that are left for later calls. Keys that do not exist are
    /// skipped.
    pub(crate) fn delete_first_keys<'b, 'k>(
        &mut self,
        keys: &'b [&'k [u8]],
        deletion: &mut Deletion<'_>,
    ) -> &'b [&'k [u8]] {
        let Some(first) = keys.first() else {
            return keys;
        };

        let mut remaining = keys;
        let found = self.delete_in_leaf(first, None, deletion, &mut |leaf, range| {
            let mut bits = 0;
            let mut next = range.start;
            while let Some((key, tail)) = remaining.split_first() {
                // The keys of a lease are often neighbours, and a comparison is cheaper than a
                // search.
                let is_next = next < leaf.entries().len() && leaf.key(next).equals(key);
                match if is_next { Ok(next) } else { leaf.search(key) } {
                    Ok(at) => {
                        bits |= leaf.live_entry_bits(at, at + 1);
                        next = at + 1;
                    }
                    // The key is greater than all keys of this leaf, so it may be in a later one.
                    Err(at) if at == leaf.entries().len() => break,
                    Err(_) => {}
                }
                remaining = tail;
            }
            bits
        });

        // If no leaf has existing keys from `first` on, none of `keys` exists, and none is left.
        if found { remaining } else { &[] }
    }

    /// Deletes keys in the first leaf that has existing keys with `from <= key < to`. `select`
    /// returns a mask in which bit i is set if entry i of the leaf must be deleted. Returns false
    /// if there is no such leaf.
    fn delete_in_leaf(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        deletion: &mut Deletion<'_>,
        select: &mut dyn FnMut(&Leaf, Range<usize>) -> u64,
    ) -> bool {
        let mut sizes = DeletedSizes::default();
        let mut values = self.take_evicted();
        let Self {
            tree, open, usage, ..
        } = self;

        let found = tree.delete_in_first_leaf(from, to, &mut |leaf, range| {
            let bits = select(leaf, range);
            let main = deletion.next.main;
            // Several deletions in this leaf form one run, if the transaction uses runs by now. A
            // single deletion gets an event in any case.
            if deletion.uses_runs && bits.count_ones() > 1 {
                let from = bits.trailing_zeros() as usize;
                let to = bits.ilog2() as usize;
                let from = leaf.key(from).to_boxed();
                let to = leaf.key(to).successor();
                let start = deletion.next;
                leaf.delete_keys(bits, main, &mut |key, entry| {
                    let replaced = deletion.delete(key, entry, &mut sizes, usage);
                    // The cached value joins those that the cache has evicted. The persister frees
                    // them, so that the writer does not spend time on it.
                    values.extend(replaced.value);
                });
                deletion.run = Some(DeletionRun {
                    from,
                    to: to.into(),
                    start,
                    count: bits.count_ones(),
                    // Each deletion has one row in `Record` and one in `Meta`.
                    row_bytes: 2 * sizes.added as usize,
                });
            } else {
                leaf.delete_keys(bits, main, &mut |key, entry| {
                    open.push(deletion.delete_with_event(key, entry, &mut sizes, usage));
                });
            }
        });

        self.put_evicted(values);
        self.finish_deletion(deletion, &sizes);
        found
    }

    /// Updates the index's newest revision (`tip`) and its sums, if any key was deleted.
    fn finish_deletion(&mut self, deletion: &Deletion<'_>, sizes: &DeletedSizes) {
        if sizes.added > 0 {
            self.tip = deletion.next.main;
            self.count_deletions(sizes);
        }
    }
}

/// The state of one step of a deletion in a transaction. A step deletes keys of one leaf.
pub(crate) struct Deletion<'a> {
    /// The revision that the next deleted key gets.
    pub(crate) next: Revision,
    /// Whether the deletions in one leaf form a run instead of having events.
    pub(crate) uses_runs: bool,
    /// The deletions of the step, if they form a run.
    pub(crate) run: Option<DeletionRun>,
    /// A lease that is being revoked; 0 for none.
    pub(crate) revoked: i64,
    /// Receives the deleted keys that had a lease, so that the caller can detach them from it. The
    /// keys of `revoked` are left out, because that lease is removed as a whole.
    pub(crate) leased: &'a mut LeasedKeys,
    pub(crate) scratch: &'a mut Vec<u8>,
}

impl Deletion<'_> {
    /// Deletes an existing key. Returns the replaced version.
    fn delete(
        &mut self,
        key: PackedKey<'_>,
        entry: &mut KeyVersions,
        sizes: &mut DeletedSizes,
        usage: &mut UsageTable,
    ) -> ReplacedVersion {
        let revision = self.next;
        self.next = revision.next();
        if entry.lease != 0 && entry.lease != self.revoked {
            self.leased.push((key.to_boxed(), entry.lease));
        }

        let replaced = ReplacedVersion::of(entry, revision);
        let version = Version {
            main: revision.main,
            create: 0,
            version: 0,
            sub: revision.sub,
            record_len: record::deletion_len(key.len()),
        };
        entry.push_version(version, 0);

        usage.count_write(key, &version, Some(&replaced.version));
        sizes.count += 1;
        sizes.added += revision_bytes(version.record_len);
        sizes.replaced += revision_bytes(replaced.version.record_len);
        sizes.uncached += replaced.value.as_ref().map_or(0, |value| value.len());
        replaced
    }

    fn delete_with_event(
        &mut self,
        key: PackedKey<'_>,
        entry: &mut KeyVersions,
        sizes: &mut DeletedSizes,
        usage: &mut UsageTable,
    ) -> Event {
        let revision = self.next;
        let prev = self.delete(key, entry, sizes, usage).into_prev();
        deletion_event(key, revision, prev, self.scratch)
    }
}

/// Returns the encoded key-value and the version of a put. `old` is the key's newest version before
/// it.
fn encode(
    key: &[u8],
    value: &[u8],
    lease: i64,
    revision: Revision,
    old: Option<Version>,
    scratch: &mut Vec<u8>,
) -> (Arc<[u8]>, Version) {
    let (create, version) = match old.filter(Version::is_live) {
        Some(old) => (old.create, old.version + 1),
        None => (revision.main, 1),
    };

    scratch.clear();
    let kv = KeyValue {
        key,
        create_revision: create,
        mod_revision: revision.main,
        version,
        value,
        lease,
    };
    kv.encode(scratch);

    let version = Version {
        main: revision.main,
        create,
        version,
        sub: revision.sub,
        record_len: scratch.len() as u32,
    };
    (Arc::from(&scratch[..]), version)
}
