//! Estimates how much old data the engine's snapshots for lists and backups retain.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use metastore_engine::{Engine, Kind};
use parking_lot::Mutex;

/// Shared by the current content of a store and all that it has replaced.
#[derive(Default)]
pub(crate) struct OpenSnapshots {
    snapshots: Mutex<Vec<Weak<Retention>>>,
    /// The size of all revisions that compactions have removed.
    removed_bytes: AtomicU64,
}

/// Counts a snapshot until it is dropped.
pub(crate) struct Retention {
    engine: Weak<dyn Engine>,
    /// The size of the store in it, which is the most that it can retain.
    bytes: u64,
    removed_before: u64,
}

impl OpenSnapshots {
    pub(crate) fn add(&self, engine: &Arc<dyn Engine>, bytes: u64) -> Arc<Retention> {
        let mut snapshots = self.snapshots.lock();
        let retention = Arc::new(Retention {
            engine: Arc::downgrade(engine),
            bytes,
            removed_before: self.removed_bytes.load(Relaxed),
        });
        snapshots.retain(|snapshot| snapshot.strong_count() > 0);
        snapshots.push(Arc::downgrade(&retention));
        retention
    }

    pub(crate) fn count_removed(&self, bytes: u64) {
        self.removed_bytes.fetch_add(bytes, Relaxed);
    }

    /// Returns the most that `snapshots` and a new one of `bytes` can retain together. Each adds
    /// only what was written since the previous one.
    pub(crate) fn combined_bytes(&self, snapshots: &[Arc<Retention>], bytes: u64) -> u64 {
        let old = snapshots.iter().map(|old| (old.removed_before, old.bytes));
        let all = old.chain([(self.removed_bytes.load(Relaxed), bytes)]);
        let mut all = Vec::from_iter(all.map(|(removed, bytes)| (removed + bytes, bytes)));
        all.sort_unstable_by_key(|&(written, bytes)| (written, Reverse(bytes)));
        let mut combined = 0;
        let mut written_before = 0;
        for (written, bytes) in all {
            combined += bytes.min(written - written_before);
            written_before = written;
        }
        combined
    }

    /// Returns whether they retain another engine than the `current` one, or more than `max_memory`
    /// bytes in memory.
    pub(crate) fn retain_too_much(&self, current: &Arc<dyn Engine>, max_memory: u64) -> bool {
        let mut retained = 0;
        for snapshot in self.snapshots.lock().iter().filter_map(Weak::upgrade) {
            if !snapshot.engine.ptr_eq(&Arc::downgrade(current)) {
                return true;
            }
            let removed = self.removed_bytes.load(Relaxed) - snapshot.removed_before;
            retained += removed.min(snapshot.bytes);
        }
        retained > max_memory && current.kind() == Kind::Memory
    }
}

#[cfg(test)]
mod tests {
    use metastore_engine::{Options, open};

    use super::*;

    #[test]
    fn data_that_snapshots_share_counts_once() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(Kind::Memory, directory.path(), Options::default()).unwrap();
        let snapshots = OpenSnapshots::default();
        let first = snapshots.add(&engine, 100);
        snapshots.count_removed(5);
        let held = [snapshots.add(&engine, 100), first.clone(), first];
        assert_eq!(snapshots.combined_bytes(&held, 102), 107);
        snapshots.count_removed(1000);
        assert_eq!(snapshots.combined_bytes(&held, 100), 205);
    }
}
