//! Estimates how much old data the open snapshots of the engine retain. Backups and slow lists read
//! from such snapshots. While one is open, the engine cannot free the revisions that compactions
//! remove. The store uses the estimate to limit further snapshots, and to report when slow readers
//! should be dropped.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use metastore_engine::{Engine, Kind};
use parking_lot::Mutex;

/// The open snapshots of a store, including those of engines that the store has replaced since.
#[derive(Default)]
pub(crate) struct OpenSnapshots {
    snapshots: Mutex<Vec<Weak<Retention>>>,
    /// The size of all revisions that compactions have removed.
    removed_bytes: AtomicU64,
}

/// The entry of one snapshot. The snapshot counts as open until this value is dropped.
pub(crate) struct Retention {
    engine: Weak<dyn Engine>,
    /// The size of the store when the snapshot was taken, which is the most that it can retain.
    bytes: u64,
    /// The value of [`OpenSnapshots::removed_bytes`] when the snapshot was taken.
    removed_before: u64,
}

impl OpenSnapshots {
    /// Registers a snapshot of `engine`, in which the store has the size `bytes`.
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

    /// Returns the most that `snapshots` and a new one of `bytes` can retain together. Snapshots
    /// share their common data, so each adds only what was written since the previous one.
    pub(crate) fn combined_bytes(&self, snapshots: &[Arc<Retention>], bytes: u64) -> u64 {
        // The size of the store at a snapshot, plus all that compactions had removed before it, is
        // all that was written until then. That number orders the snapshots by age.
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

    /// Returns whether slow readers should be dropped. That is so if a snapshot keeps a replaced
    /// engine open. With the memory engine, it is also so if all snapshots together retain more
    /// than `max_memory` bytes; with RocksDB they retain only disk space.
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
