//! The table of leases in memory: their TTLs, checkpoints and keys (etcd: `server/lease`). The
//! state machine changes it when it applies commands, and requests read it through the `StateView`.
//! A checkpoint records the remaining TTL of a lease, so that a new leader does not start with the
//! full one.
//!
//! The table depends only on the log. Leases and keys are listed in ascending order, so a reader
//! can list them in several steps. The leader decides when a lease expires, so there is no clock
//! here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::thread;

/// The maximum TTL of a lease in seconds.
pub const MAX_LEASE_TTL_SECONDS: i64 = 9_000_000_000;

/// If a revoked lease has more keys than this, another thread frees their memory.
const MAX_FREED_INLINE: usize = 10_000;

/// A lease without its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The id. It is never 0.
    pub id: i64,
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// The remaining TTL in seconds at the last checkpoint; 0 or less if there is none.
    pub remaining: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Leases {
    by_id: BTreeMap<i64, LeaseEntry>,
    /// Number of keys of all leases.
    keys: u64,
    /// Total length of these keys.
    key_bytes: u64,
}

/// The numbers that determine the memory of the table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaseTableSize {
    pub leases: u64,
    pub keys: u64,
    /// Total length of these keys.
    pub key_bytes: u64,
}

#[derive(Debug)]
struct LeaseEntry {
    ttl: i64,
    remaining: i64,
    keys: LeaseKeys,
    /// Total length of the keys.
    key_bytes: u64,
}

/// The keys of a lease. Most leases have one, some have thousands. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum LeaseKeys {
    #[default]
    None,
    One(Box<[u8]>),
    Many(Arc<BTreeSet<Box<[u8]>>>),
}

impl Leases {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn size(&self) -> LeaseTableSize {
        LeaseTableSize {
            leases: self.by_id.len() as u64,
            keys: self.keys,
            key_bytes: self.key_bytes,
        }
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(crate) fn get(&self, id: i64) -> Option<Lease> {
        self.by_id.get(&id).map(|granted| granted.describe(id))
    }

    /// Returns at most `limit` leases with ids greater than `after`, in ascending order.
    pub(crate) fn list(&self, after: Option<i64>, limit: usize) -> Vec<Lease> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let leases = self.by_id.range((from, Bound::Unbounded));
        leases
            .take(limit)
            .map(|(id, granted)| granted.describe(*id))
            .collect()
    }

    pub(crate) fn key_count(&self, id: i64) -> usize {
        self.by_id.get(&id).map_or(0, |granted| granted.keys.len())
    }

    /// Returns the first and the last key of a lease, or None if it has no keys.
    pub(crate) fn first_and_last_key(&self, id: i64) -> Option<[Box<[u8]>; 2]> {
        match &self.by_id.get(&id)?.keys {
            LeaseKeys::None => None,
            LeaseKeys::One(key) => Some([key.clone(), key.clone()]),
            LeaseKeys::Many(keys) => Some([keys.first()?.clone(), keys.last()?.clone()]),
        }
    }

    /// Appends at most `limit` keys of the lease that are greater than the last element of `keys`,
    /// in ascending order. Returns false if the lease does not exist.
    pub(crate) fn list_keys(&self, id: i64, limit: usize, keys: &mut Vec<Box<[u8]>>) -> bool {
        let Some(granted) = self.by_id.get(&id) else {
            return false;
        };

        match &granted.keys {
            LeaseKeys::None => {}
            LeaseKeys::One(key) => {
                if keys.last().is_none_or(|last| last < key) {
                    keys.push(key.clone());
                }
            }
            LeaseKeys::Many(all) => match keys.last().cloned() {
                None => keys.extend(all.iter().take(limit).cloned()),
                Some(last) => {
                    let rest = (Bound::Excluded(last), Bound::Unbounded);
                    keys.extend(all.range(rest).take(limit).cloned());
                }
            },
        }
        true
    }

    /// Adds a lease without keys. No other lease may have its id.
    pub(crate) fn grant(&mut self, lease: Lease) {
        let granted = LeaseEntry {
            ttl: lease.ttl,
            remaining: lease.remaining,
            keys: LeaseKeys::None,
            key_bytes: 0,
        };
        self.by_id.insert(lease.id, granted);
    }

    pub(crate) fn keys(&self, id: i64) -> Option<LeaseKeys> {
        self.by_id.get(&id).map(|granted| granted.keys.clone())
    }

    /// Removes a lease and returns its keys.
    pub(crate) fn revoke(&mut self, id: i64) -> Option<LeaseKeys> {
        let granted = self.by_id.remove(&id)?;
        self.keys -= granted.keys.len() as u64;
        self.key_bytes -= granted.key_bytes;
        Some(granted.keys)
    }

    /// Records the remaining TTL of a lease in seconds.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining: i64) -> Option<Lease> {
        let granted = self.by_id.get_mut(&id)?;
        granted.remaining = remaining;
        Some(granted.describe(id))
    }

    /// Attaches a key to a lease. Returns false if the lease does not exist.
    pub(crate) fn attach(&mut self, id: i64, key: &[u8]) -> bool {
        let Some(granted) = self.by_id.get_mut(&id) else {
            return false;
        };
        if granted.keys.insert(key) {
            granted.key_bytes += key.len() as u64;
            self.keys += 1;
            self.key_bytes += key.len() as u64;
        }
        true
    }

    /// Moves a key from one lease to another; 0 stands for none.
    pub(crate) fn move_key(&mut self, key: &[u8], from: i64, to: i64) {
        if from != 0 {
            self.detach(from, key);
        }
        if to != 0 {
            self.attach(to, key);
        }
    }

    /// Detaches a key from a lease, if it is attached.
    pub(crate) fn detach(&mut self, id: i64, key: &[u8]) {
        if let Some(granted) = self.by_id.get_mut(&id)
            && granted.keys.remove(key)
        {
            granted.key_bytes -= key.len() as u64;
            self.keys -= 1;
            self.key_bytes -= key.len() as u64;
        }
    }
}

impl LeaseEntry {
    fn describe(&self, id: i64) -> Lease {
        Lease {
            id,
            ttl: self.ttl,
            remaining: self.remaining,
        }
    }
}

impl LeaseKeys {
    fn len(&self) -> usize {
        match self {
            Self::None => 0,
            Self::One(_) => 1,
            Self::Many(keys) => keys.len(),
        }
    }

    /// Returns whether the key is new.
    fn insert(&mut self, key: &[u8]) -> bool {
        let before = self.len();
        match self {
            Self::None => *self = Self::One(key.into()),
            Self::One(only) if **only == *key => {}
            Self::One(only) => {
                let only = std::mem::take(only);
                *self = Self::Many(Arc::new(BTreeSet::from([only, key.into()])));
            }
            Self::Many(keys) => {
                Arc::make_mut(keys).insert(key.into());
            }
        }
        self.len() > before
    }

    /// Returns whether the key was there.
    fn remove(&mut self, key: &[u8]) -> bool {
        let before = self.len();
        match self {
            Self::One(only) if **only == *key => *self = Self::None,
            Self::None | Self::One(_) => {}
            Self::Many(keys) => {
                Arc::make_mut(keys).remove(key);
                if keys.is_empty() {
                    *self = Self::None;
                }
            }
        }
        self.len() < before
    }

    /// Returns the keys in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let (single, several) = match self {
            Self::None => (None, None),
            Self::One(key) => (Some(key), None),
            Self::Many(keys) => (None, Some(&**keys)),
        };
        let keys = single.into_iter().chain(several.into_iter().flatten());
        keys.map(|key| &**key)
    }

    /// Frees the memory. For many keys this takes long, so another thread does it.
    pub(crate) fn free(self) {
        if let Self::Many(keys) = self
            && keys.len() > MAX_FREED_INLINE
        {
            // If the thread cannot be started, the keys are dropped here.
            let freeing = thread::Builder::new().name("lease-keys".to_owned());
            let _ = freeing.spawn(move || drop(keys));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(ids: impl IntoIterator<Item = i64>) -> Leases {
        let mut leases = Leases::default();
        for id in ids {
            leases.grant(Lease {
                id,
                ttl: 10,
                remaining: 0,
            });
        }
        leases
    }

    fn keys_of(leases: &Leases, id: i64, step: usize) -> Vec<Box<[u8]>> {
        let mut keys = Vec::new();
        loop {
            let before = keys.len();
            assert!(leases.list_keys(id, step, &mut keys));
            if keys.len() == before {
                return keys;
            }
        }
    }

    #[test]
    fn lists_keys_in_ascending_order_for_any_step_size() {
        let mut leases = granted([7]);
        for key in ["b", "a", "c", "b"] {
            assert!(leases.attach(7, key.as_bytes()));
            let listed = keys_of(&leases, 7, 1);
            assert!(listed.is_sorted());
            assert_eq!(listed, keys_of(&leases, 7, 100));
        }
        leases.detach(7, b"a");
        leases.detach(7, b"c");
        assert_eq!(keys_of(&leases, 7, 1), [Box::from(*b"b")]);
        leases.detach(7, b"b");
        leases.detach(7, b"b");
        assert!(keys_of(&leases, 7, 1).is_empty());
        assert_eq!(leases.revoke(7), Some(LeaseKeys::None));
        assert!(!leases.list_keys(7, 1, &mut Vec::new()));
    }

    #[test]
    fn the_size_counts_each_attached_key_once() {
        let mut leases = granted([1, 2]);
        let size = |leases, keys, key_bytes| LeaseTableSize {
            leases,
            keys,
            key_bytes,
        };
        for key in ["a", "a", "bb", "ccc", "bb"] {
            leases.attach(1, key.as_bytes());
        }
        leases.attach(3, b"no lease");
        assert_eq!(leases.size(), size(2, 3, 6));
        leases.move_key(b"ccc", 1, 2);
        leases.detach(1, b"ccc");
        assert_eq!(leases.size(), size(2, 3, 6));
        leases.revoke(1);
        assert_eq!(leases.size(), size(1, 1, 3));
        leases.detach(2, b"ccc");
        assert_eq!(leases.size(), size(1, 0, 0));
    }

    #[test]
    fn leases_are_listed_in_steps() {
        let leases = granted([5, -3, 9]);
        assert_eq!(
            leases
                .list(None, 2)
                .iter()
                .map(|l| l.id)
                .collect::<Vec<_>>(),
            [-3, 5]
        );
        assert_eq!(leases.list(Some(5), 2)[0].id, 9);
        assert!(leases.list(Some(9), 2).is_empty());
    }

    #[test]
    fn checkpoint_replaces_the_remaining_ttl() {
        let mut leases = granted([1]);
        assert_eq!(leases.checkpoint(1, 4).unwrap().remaining, 4);
        assert_eq!(leases.checkpoint(1, 0).unwrap().remaining, 0);
        assert_eq!(leases.checkpoint(2, 4), None);
    }
}
