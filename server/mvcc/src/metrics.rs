//! Metrics of the store. They are kept when the store's content is replaced.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

use metastore_histogram::Histogram;

/// Durations of the store's operations, with the units and buckets of etcd's metrics.
#[derive(Debug)]
pub struct DurationHistograms {
    /// Seconds to write one batch of committed transactions to the engine (in etcd, a backend commit).
    pub commit: Histogram,
    /// Seconds to make all data in the engine durable.
    pub flush: Histogram,
    /// Seconds to hash all stored data. Filled by other crates.
    pub hash: Histogram,
    /// Seconds of [`crate::Store::hash_kv`].
    pub hash_kv: Histogram,
    /// Milliseconds for which a compaction blocked the key index.
    pub index_pause: Histogram,
    /// Milliseconds of one step of a compaction.
    pub compaction_step: Histogram,
    /// Milliseconds of one compaction.
    pub compaction: Histogram,
}

impl Default for DurationHistograms {
    fn default() -> Self {
        Self {
            commit: Histogram::exponential(0.001, 2.0, 14),
            flush: Histogram::exponential(0.001, 2.0, 14),
            hash: Histogram::exponential(0.01, 2.0, 15),
            hash_kv: Histogram::exponential(0.01, 2.0, 15),
            index_pause: Histogram::exponential(0.5, 2.0, 14),
            compaction_step: Histogram::exponential(1.0, 2.0, 13),
            compaction: Histogram::exponential(100.0, 2.0, 14),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct StoreMetrics {
    pub(crate) ranges: AtomicU64,
    pub(crate) puts: AtomicU64,
    pub(crate) put_bytes: AtomicU64,
    pub(crate) deletions: AtomicU64,
    pub(crate) transactions: AtomicU64,
    /// Seconds since 1970; 0 if there was none since the start.
    pub(crate) last_compaction: AtomicI64,
    pub(crate) durations: Arc<DurationHistograms>,
}

/// Number of operations in a transaction.
#[derive(Debug, Default)]
pub(crate) struct OperationCounts {
    pub(crate) ranges: Cell<u64>,
    pub(crate) puts: u64,
    pub(crate) put_bytes: u64,
    pub(crate) deletions: u64,
}

impl StoreMetrics {
    /// Counts a transaction. As in etcd, only those with several operations count as transactions
    /// (`server/storage/mvcc/metrics_txn.go`).
    pub(crate) fn count_transaction(&self, done: &OperationCounts) {
        let numbers = [
            (&self.ranges, done.ranges.get()),
            (&self.puts, done.puts),
            (&self.put_bytes, done.put_bytes),
            (&self.deletions, done.deletions),
        ];
        for (counter, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
            counter.fetch_add(number, Relaxed);
        }
        if done.ranges.get() + done.puts + done.deletions > 1 {
            self.transactions.fetch_add(1, Relaxed);
        }
    }

    /// Records the end time of a compaction.
    pub(crate) fn compaction_finished(&self) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = now.map_or(0, |since| since.as_secs() as i64);
        self.last_compaction.store(seconds, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_operations_are_not_counted_as_transactions() {
        let metrics = StoreMetrics::default();
        metrics.count_transaction(&OperationCounts {
            puts: 1,
            put_bytes: 10,
            ..OperationCounts::default()
        });
        assert_eq!(metrics.transactions.load(Relaxed), 0);
        metrics.count_transaction(&OperationCounts {
            ranges: Cell::new(1),
            puts: 1,
            ..OperationCounts::default()
        });
        assert_eq!(metrics.transactions.load(Relaxed), 1);
        assert_eq!(metrics.puts.load(Relaxed), 2);
        assert_eq!(metrics.put_bytes.load(Relaxed), 10);
    }
}
