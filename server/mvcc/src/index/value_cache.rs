//! The cache for the current values of keys. Each value is stored in its entry of the index; this
//! module keeps the total within a budget. Puts and reads add values, and evict others in turn.
//!
//! Eviction uses the clock algorithm. The *clock hand* moves from leaf to leaf of the index's tree,
//! and evicts the values that were not read since its last visit. New values take the cache beyond
//! its budget by at most an eighth of the budget plus one value.

use std::sync::Arc;

use super::Index;
use crate::revision::Revision;

/// The size of the cached values, and the state of their eviction.
#[derive(Debug, Default)]
pub(super) struct Cache {
    bytes: usize,
    budget: usize,
    /// The key from which the clock hand continues.
    hand: Box<[u8]>,
    /// Evicted values. The persister's thread frees them, so that the writer does not have to.
    evicted: Vec<Arc<[u8]>>,
}

impl Cache {
    pub(super) fn new(budget: usize) -> Self {
        Self {
            budget,
            ..Self::default()
        }
    }
}

/// If this many evicted values wait for the persister, the thread that evicts frees them itself.
const MAX_EVICTED_VALUES: usize = 64 << 10;
/// For a new value, the clock hand visits one leaf, plus the value's size divided by this number.
const BYTES_PER_VISIT: usize = 1 << 10;
/// Maximum number of leaves that are visited for one value. It limits the time for which the index
/// is locked.
const MAX_VISITS: usize = 64;

impl Index {
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cache.bytes
    }

    /// Returns whether a value of `bytes` fits into the cache without evicting another one.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.cache.bytes + bytes <= self.cache.budget
    }

    /// Returns whether a new value may be cached. It may not if the cache is already more than an
    /// eighth above its budget, which happens when the clock hand passes leaves that have nothing
    /// to evict.
    pub(super) fn can_cache_value(&self) -> bool {
        let budget = self.cache.budget;
        self.is_cache_enabled() && self.cache.bytes <= budget.saturating_add(budget / 8)
    }

    pub(super) fn count_cached(&mut self, added: usize, removed: usize) {
        self.cache.bytes = self.cache.bytes + added - removed;
    }

    /// Evicts values if the cache exceeds its budget. The number of visited leaves grows with
    /// `value_bytes`, the size of a new value, whether or not that value was cached.
    #[inline]
    pub(super) fn evict_for(&mut self, value_bytes: usize) {
        let mut visits = (1 + value_bytes / BYTES_PER_VISIT).min(MAX_VISITS);
        while visits > 0 && !self.has_room(0) {
            self.advance_clock_hand();
            visits -= 1;
        }
    }

    pub(crate) fn set_cache_budget(&mut self, bytes: usize) {
        self.cache.budget = bytes;
    }

    pub(crate) fn is_clock_hand_at_start(&self) -> bool {
        self.cache.hand.is_empty()
    }

    pub(crate) fn is_cache_enabled(&self) -> bool {
        self.cache.budget > 0
    }

    /// Caches a value that a reader has fetched, if it is still the current one. It is not cached
    /// if a reader has a reference to its leaf, because the leaf would have to be copied.
    pub(crate) fn cache_value(&mut self, key: &[u8], revision: Revision, kv: Arc<[u8]>) {
        let bytes = kv.len();
        let is_admitted = self.can_cache_value();
        let Some(entry) = self.tree.try_get_mut(key) else {
            return;
        };
        if entry.value.is_some() || entry.current.revision() != revision || !entry.is_live() {
            return;
        }

        if is_admitted {
            entry.value = Some(kv);
            self.count_cached(bytes, 0);
        }
        self.evict_for(bytes);
    }

    /// Visits one leaf: keeps the values that were read since the last visit and evicts the others.
    /// Skips a leaf to which a reader has a reference, because it would have to be copied.
    pub(crate) fn advance_clock_hand(&mut self) {
        // `fence` is the lower bound of the next leaf. After the last leaf, the hand returns to the
        // start.
        let (leaf, fence) = self.tree.leaf_mut(&self.cache.hand);
        self.cache.hand = fence.unwrap_or_default();
        let Some(leaf) = Arc::get_mut(leaf) else {
            return;
        };

        let read_marks = leaf.take_read_marks();
        let mut freed = 0;
        for at in 0..leaf.entries().len() {
            if read_marks >> at & 1 == 0
                && let Some(value) = leaf.entry_mut(at).value.take()
            {
                freed += value.len();
                self.cache.evicted.push(value);
            }
        }

        self.cache.bytes -= freed;
        self.limit_evicted();
    }

    /// Takes the evicted values. The caller should drop them after it has unlocked the index.
    pub(crate) fn take_evicted(&mut self) -> Vec<Arc<[u8]>> {
        std::mem::take(&mut self.cache.evicted)
    }

    /// Gives back the list from [`Index::take_evicted`], after the caller has added more values to
    /// it.
    pub(crate) fn put_evicted(&mut self, values: Vec<Arc<[u8]>>) {
        self.cache.evicted = values;
        self.limit_evicted();
    }

    fn limit_evicted(&mut self) {
        if self.cache.evicted.len() >= MAX_EVICTED_VALUES {
            self.cache.evicted.clear();
        }
    }
}
