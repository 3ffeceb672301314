//! The methods of [`Store`] that say what fills the store: the usage of groups, prefixes and single
//! keys. The node calls them for its quotas and for usage reports.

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

    /// Returns the largest groups of any grouping, largest first. It reads the whole index. In the
    /// result, `writes` is the number of revisions, and `history_bytes` lacks the deletions at the
    /// revision of the last compaction, which only the engine has.
    pub fn scan_groups(&self, grouping: Grouping) -> Vec<Group> {
        self.slot.load_full().scan_groups(grouping)
    }

    /// Returns the usage of the group with this prefix. For a group beyond [`crate::MAX_GROUPS`],
    /// it returns the common usage of all such groups.
    pub fn group_usage(&self, prefix: &[u8]) -> Usage {
        self.shared().index.read().usage.group(prefix)
    }

    /// Returns whether the store has the key of the namespace `kube-system`, below any prefix.
    /// Every kube-apiserver creates it, so it shows that the store holds the data of Kubernetes.
    pub fn has_system_namespace(&self) -> bool {
        self.shared().index.read().has_system_namespace()
    }

    /// Returns the usage of one of [`crate::Options::tracked_prefixes`].
    pub fn prefix_usage(&self, prefix: &[u8]) -> Option<Usage> {
        self.shared().index.read().usage.tracked(prefix)
    }

    /// Returns two lists of up to `count` keys, each in descending order: the largest keys, and the
    /// keys with the most revisions.
    pub fn top_keys(&self, count: usize) -> [Vec<KeyUsage>; 2] {
        self.slot.load_full().top_keys(count)
    }

    /// Returns the lowest revision whose compaction frees `bytes`, or the newest one if none does.
    /// It reads the index entries of all keys that have old revisions.
    pub fn revision_that_frees(&self, bytes: u64) -> i64 {
        self.slot.load_full().revision_that_frees(bytes)
    }

    /// Returns how a put of a value with `value_len` bytes would change the current data. It
    /// ignores that the new revision or version of an existing key may need one more byte in the
    /// record.
    pub fn growth(&self, key: &[u8], value_len: usize, lease: i64) -> Growth {
        let shared = self.shared();
        let index = shared.index.read();
        // `numbers` are the create revision, the mod revision, the version and the lease of the
        // record. `tip` is the revision of the newest write.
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
