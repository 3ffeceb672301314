//! The questions about what fills the store.

use super::Store;
use crate::largest_groups::largest_first;
use crate::record::encoded_len;
use crate::size::revision_bytes;
use crate::usage::{Group, Grouping, Growth, KeyUsage, Usage};

impl Store {
    pub fn grouping(&self) -> Grouping {
        self.shared().options.grouping
    }

    /// Returns the groups of [`Store::grouping`], largest first. With the size of an empty store
    /// they add up to [`Store::logical_bytes`].
    pub fn groups(&self) -> Vec<Group> {
        let groups = self.shared().index.read().usage.groups();
        largest_first(groups)
    }

    /// Returns the largest groups of any grouping, in order. Reads the whole index. `writes` is the
    /// number of revisions. The history lacks the deletions at the revision of the last compaction,
    /// which only the engine has.
    pub fn scan_groups(&self, grouping: Grouping) -> Vec<Group> {
        self.slot.load_full().scan_groups(grouping)
    }

    /// Returns the usage of the group with this prefix. Groups beyond [`crate::MAX_GROUPS`] have
    /// their common usage.
    pub fn group_usage(&self, prefix: &[u8]) -> Usage {
        self.shared().index.read().usage.group(prefix)
    }

    /// Returns whether the namespace `kube-system` of a kube-apiserver exists, below any prefix.
    pub fn has_system_namespace(&self) -> bool {
        self.shared().index.read().has_system_namespace()
    }

    /// Returns the usage of one of [`crate::Options::tracked_prefixes`].
    pub fn prefix_usage(&self, prefix: &[u8]) -> Option<Usage> {
        self.shared().index.read().usage.tracked(prefix)
    }

    /// Returns up to `count` of the largest keys, and of the keys with the most revisions, in
    /// descending order.
    pub fn top_keys(&self, count: usize) -> [Vec<KeyUsage>; 2] {
        self.slot.load_full().top_keys(count)
    }

    /// Returns the lowest revision whose compaction frees `bytes`, or the newest one if none does.
    /// Reads the index of all keys with a history.
    pub fn revision_that_frees(&self, bytes: u64) -> i64 {
        self.slot.load_full().revision_that_frees(bytes)
    }

    /// Returns how a put of a value with `value_len` bytes would change the current data. Revisions
    /// and versions that need another byte do not count.
    pub fn growth(&self, key: &[u8], value_len: usize, lease: i64) -> Growth {
        let shared = self.shared();
        let index = shared.index.read();
        let size = |numbers| revision_bytes(encoded_len(key.len(), value_len, numbers) as u32);
        match index.tree.get(key).filter(|entry| entry.is_live()) {
            None => Growth {
                keys: 1,
                bytes: size([index.tip + 1, index.tip + 1, 1, lease]),
            },
            Some(entry) => {
                let old = entry.current;
                let bytes = size([old.create, old.main, old.version, lease]);
                Growth {
                    keys: 0,
                    bytes: bytes.saturating_sub(revision_bytes(old.record_len)),
                }
            }
        }
    }
}
