//! The counters and histograms of the store, under etcd's names. Transactions and the store's
//! threads update them. They are kept when a snapshot from another member replaces the store's
//! engine.

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

metastore_metrics::metrics! {
    pub(crate) struct StoreMetrics {
        ranges: Counter = "etcd_mvcc_range_total", "Total number of ranges seen by this member.";
        puts: Counter = "etcd_mvcc_put_total", "Total number of puts seen by this member.";
        put_bytes: Gauge = "etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member.";
        deletions: Counter = "etcd_mvcc_delete_total", "Total number of deletes seen by this member.";
        transactions: Counter = "etcd_mvcc_txn_total", "Total number of txns seen by this member.";
        /// The time to write one batch of committed transactions to the engine.
        commit: Histogram(0.001, 2.0, 14) = "etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.";
        flush: Histogram(0.001, 2.0, 14) = "etcd_snap_fsync_duration_seconds", "The latency distributions of fsync called by snap.";
        hash_kv: Histogram(0.01, 2.0, 15) = "etcd_mvcc_hash_rev_duration_seconds", "The latency distribution of storage hash by revision operation.";
        last_compaction: Gauge = "etcd_debugging_mvcc_db_compaction_last", "The unix time of the last db compaction. Resets to 0 on start.";
        index_pause: Histogram(0.5, 2.0, 14) = "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Bucketed histogram of index compaction pause duration.";
        compaction_step: Histogram(1.0, 2.0, 13) = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Bucketed histogram of db compaction pause duration.";
        compaction: Histogram(100.0, 2.0, 14) = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Bucketed histogram of db compaction total duration.";
    }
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
    /// Adds the operations of a transaction to the counters. As in etcd, the transaction itself is
    /// counted only if it has several operations (`server/storage/mvcc/metrics_txn.go`).
    pub(crate) fn count_transaction(&self, done: &OperationCounts) {
        let numbers = [
            (&self.ranges, done.ranges.get()),
            (&self.puts, done.puts),
            (&self.deletions, done.deletions),
        ];
        for (counter, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
            counter.add(number);
        }
        if done.put_bytes > 0 {
            self.put_bytes.add(done.put_bytes);
        }
        if done.ranges.get() + done.puts + done.deletions > 1 {
            self.transactions.inc();
        }
    }

    /// Records the end time of a compaction.
    pub(crate) fn compaction_finished(&self) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = now.map_or(0, |since| since.as_secs());
        self.last_compaction.set(seconds);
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
        assert_eq!(metrics.transactions.get(), 0);
        metrics.count_transaction(&OperationCounts {
            ranges: Cell::new(1),
            puts: 1,
            ..OperationCounts::default()
        });
        assert_eq!(metrics.transactions.get(), 1);
        assert_eq!(metrics.puts.get(), 2);
        assert_eq!(metrics.put_bytes.get(), 10);
    }
}
