//! Changes the memory limits of the store and its engine while they are in use. The node calls
//! [`Store::resize`] with the new sizes.

use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;

use super::Store;
use crate::MemorySizes;

/// The eviction of cached values walks through the index in rounds, and its position is called the
/// clock hand. This is the maximum number of times that the hand reaches the start of the index.
/// The first round is incomplete, because the hand starts anywhere, and a value that was read is
/// spared once. Values that readers still use after the last round are evicted by later writes.
const MAX_EVICTION_ROUNDS: usize = 3;

impl Store {
    /// Returns the sizes of the last [`Store::resize`].
    pub fn changed_sizes(&self) -> Option<MemorySizes> {
        *self.shared().changed_sizes.lock()
    }

    /// Replaces the sizes with which the store and its engine were opened. They also hold for an
    /// engine that replaces this one later. Blocks until the cached values that no longer fit are
    /// evicted.
    pub fn resize(&self, sizes: MemorySizes) {
        *self.shared().changed_sizes.lock() = Some(sizes);
        self.apply_changed_sizes();
    }

    /// Applies the sizes of the last [`Store::resize`] to the current engine and index, if there
    /// are any.
    pub(crate) fn apply_changed_sizes(&self) {
        let shared = self.slot.load_full();
        let changed = shared.changed_sizes.lock();
        let Some(sizes) = *changed else { return };

        shared.engine.set_memory_budget(sizes.engine_bytes);
        shared
            .max_pending_bytes
            .store(sizes.pending_bytes, Ordering::Relaxed);
        shared
            .index
            .write()
            .set_cache_budget(sizes.value_cache_bytes);
        drop(changed);

        // The cache shrinks one leaf at a time, so that readers and the writer get the lock in
        // between.
        let mut rounds = 0;
        while rounds < MAX_EVICTION_ROUNDS {
            let mut index = shared.index.write();
            // The cache is within its budget.
            if index.has_room(0) {
                return;
            }
            index.advance_clock_hand();
            rounds += usize::from(index.is_clock_hand_at_start());
            let evicted = index.take_evicted();
            RwLockWriteGuard::unlock_fair(index);
            drop(evicted);
        }
    }
}
