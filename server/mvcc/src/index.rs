//! The key index: all keys and their versions, sorted, in memory. Every read finds the revisions of
//! its keys here, and every write changes the index first. The index also keeps the sums from which
//! the store's size is reported.
//!
//! Finding, writing and counting keys take O(log n), and the metadata of a key has a constant size.
//! The index does not use the engine and takes no locks; the store guards it with one lock.

pub(crate) mod deletion_run;
mod entry;
mod keys;
mod node;
mod old_versions;
mod tree;
#[cfg(test)]
mod tree_tests;
mod usage_table;
mod value_cache;
mod version;
mod write;

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::revision::Revision;
use crate::size::{EMPTY_STORE_BYTES, revision_bytes};
use crate::{Event, IndexSize, Options};
use metastore_proto::KeyRange;
use usage_table::UsageTable;
use value_cache::Cache;

pub(crate) use entry::{GarbageBounds, KeyVersions};
pub(crate) use keys::{PackedKey, sort_prefix};
pub(crate) use node::Leaf;
pub(crate) use tree::{SkipPolicy, Tree};
pub(crate) use version::Version;
pub(crate) use write::Deletion;
pub use write::{KeyMeta, LeasedKeys, PutResult, ReplacedKv};

/// The end of a key that every kube-apiserver creates below its prefix. Such a key shows that the
/// store holds the data of Kubernetes.
const SYSTEM_NAMESPACE: &[u8] = b"/namespaces/kube-system";

/// The key index, and sums that depend on it.
#[derive(Debug, Default)]
pub(crate) struct Index {
    pub(crate) tree: Tree,
    /// The main revision of the newest write in the tree. It is greater than the committed one
    /// while a transaction is open.
    pub(crate) tip: i64,
    /// The changes of the open transaction. Its commit moves them to the *recent events*, from
    /// which watchers and the persister read them. A large transaction has only its newest changes
    /// here, because it has moved the earlier ones already.
    pub(crate) open: Vec<Event>,
    /// Total size of all versions in the tree, as they count towards the quota.
    logical: u64,
    /// Total size of the current versions of the existing keys.
    in_use: u64,
    pub(crate) usage: UsageTable,
    /// The keys in the tree that end with [`SYSTEM_NAMESPACE`], including deleted ones that are not
    /// compacted yet.
    system_namespaces: BTreeSet<Box<[u8]>>,
    size: IndexSize,
    /// The size of the values that are cached in the tree's entries, and the state of their
    /// eviction.
    cache: Cache,
}

/// What a series of deletions changes in the sums of the index.
#[derive(Debug, Default)]
pub(crate) struct DeletedSizes {
    pub(crate) count: u64,
    /// Total size of the versions that record the deletions.
    pub(crate) added: u64,
    /// Total size of the versions that they replace.
    pub(crate) replaced: u64,
    /// Total size of the cached values that the deletions have removed from the cache.
    pub(crate) uncached: usize,
}

impl Index {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            cache: Cache::new(options.value_cache_bytes),
            usage: UsageTable::new(options.grouping, &options.tracked_prefixes),
            ..Self::default()
        }
    }

    /// Returns a change of the open transaction, unless it was already moved to the recent events.
    pub(crate) fn open_event(&self, revision: Revision) -> Option<&Event> {
        let first = self.open.first()?.revision;
        let at = revision.sub.checked_sub(first.sub)?;
        let event = self.open.get(at as usize)?;
        (event.revision == revision).then_some(event)
    }

    /// Returns the size that counts towards the quota.
    pub(crate) fn logical_bytes(&self) -> u64 {
        EMPTY_STORE_BYTES + self.logical
    }

    /// Returns the numbers that determine the memory of the index.
    pub(crate) fn size(&self) -> IndexSize {
        self.size
    }

    /// Returns the size of the current versions.
    pub(crate) fn in_use_bytes(&self) -> u64 {
        EMPTY_STORE_BYTES + self.in_use
    }

    /// Returns whether a key that ends with [`SYSTEM_NAMESPACE`] exists.
    pub(crate) fn has_system_namespace(&self) -> bool {
        let mut entries = self
            .system_namespaces
            .iter()
            .filter_map(|key| self.tree.get(key));
        entries.any(|entry| entry.is_live())
    }

    #[cold]
    fn add_system_namespace(&mut self, key: &[u8]) {
        self.system_namespaces.insert(key.into());
    }

    /// Updates the sums after a key was added to the tree.
    pub(crate) fn count_key(&mut self, key: &[u8]) {
        self.size.keys += 1;
        self.size.key_bytes += key.len() as u64;
        if key.ends_with(SYSTEM_NAMESPACE) {
            self.add_system_namespace(key);
        }
    }

    /// Removes a key from the tree. The caller counts the removal of its versions.
    pub(crate) fn remove_key(&mut self, key: &[u8]) {
        if self.tree.remove(key).is_some() {
            self.size.keys -= 1;
            self.size.key_bytes -= key.len() as u64;
            self.system_namespaces.remove(key);
        }
    }

    /// Updates the sums after a write. `superseded` is the previous current version.
    pub(crate) fn count_write(
        &mut self,
        key: &[u8],
        version: &Version,
        superseded: Option<&Version>,
    ) {
        self.usage.count_write(key.into(), version, superseded);
        self.size.versions += 1;
        let bytes = revision_bytes(version.record_len);
        self.logical += bytes;
        if version.is_live() {
            self.in_use += bytes;
        }
        if let Some(old) = superseded.filter(|old| old.is_live()) {
            self.in_use -= revision_bytes(old.record_len);
        }
    }

    /// Updates the sums after existing keys were deleted.
    pub(crate) fn count_deletions(&mut self, sizes: &DeletedSizes) {
        self.size.versions += sizes.count;
        self.logical += sizes.added;
        self.in_use -= sizes.replaced;
        self.count_cached(0, sizes.uncached);
    }

    /// Updates the sums after a superseded version was removed.
    pub(crate) fn count_removal(&mut self, key: &[u8], version: &Version) {
        self.usage.count_removal(key, version);
        self.size.versions -= 1;
        self.logical -= revision_bytes(version.record_len);
    }

    /// Visits the existing keys of a range in order. The range must have an end or be unbounded; it
    /// must not be etcd's short form for a single key.
    pub(crate) fn visit_live(
        &self,
        key_range: KeyRange<&[u8]>,
        visit: &mut dyn FnMut(PackedKey<'_>, &KeyVersions) -> ControlFlow<()>,
    ) {
        let _ = self.tree.walk(
            key_range.from,
            key_range.bound(),
            SkipPolicy::DeadSubtrees,
            &mut |leaf, range| {
                let live = range.filter(|at| leaf.entries()[*at].is_live());
                for at in live {
                    visit(leaf.key(at), &leaf.entries()[at])?;
                }
                ControlFlow::Continue(())
            },
        );
    }
}
