//! The metrics of the log since it was opened. The writer records them. Besides `/metrics`, raft
//! reads the durations of syncs, to notice a slow disk.

use std::time::{Duration, Instant};

use metastore_metrics::{Collect, Counter, Scrape, metrics, report};
use parking_lot::Mutex;

metrics! {
    struct Exported {
        /// The syncs of segments that are being prepared are not included.
        sync: Histogram(0.001, 2.0, 14) = "etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.";
        write: Histogram(0.001, 2.0, 14) = "etcd_disk_wal_write_duration_seconds", "The latency distributions of write called by WAL.";
        bytes: Gauge = "etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.";
    }
}

#[derive(Debug, Default)]
pub struct Metrics {
    exported: Exported,
    entries: Counter,
    last_sync_time: Mutex<Duration>,
    writing_since: Mutex<Option<Instant>>,
}

impl Metrics {
    pub fn syncs(&self) -> u64 {
        self.exported.sync.snapshot().count
    }

    /// Returns the number of written records. Operations that were queued together share one.
    pub fn records(&self) -> u64 {
        self.exported.write.snapshot().count
    }

    pub fn entries(&self) -> u64 {
        self.entries.get()
    }

    /// Returns the size of the written records, with their padding.
    pub fn bytes(&self) -> u64 {
        self.exported.bytes.get()
    }

    pub fn last_sync_time(&self) -> Duration {
        *self.last_sync_time.lock()
    }

    /// Returns how long the current record has been waiting for its write and its sync; zero if
    /// there is none.
    pub fn running_sync_time(&self) -> Duration {
        let since = *self.writing_since.lock();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn synced(&self, elapsed: Duration) {
        self.exported.sync.observe_duration(elapsed);
        *self.last_sync_time.lock() = elapsed;
    }

    /// Records since when a record is being written and synced; none when that has ended.
    pub(super) fn set_writing_since(&self, since: Option<Instant>) {
        *self.writing_since.lock() = since;
    }

    pub(super) fn written(&self, bytes: u64, entries: u64, elapsed: Duration) {
        self.exported.write.observe_duration(elapsed);
        self.exported.bytes.add(bytes);
        self.entries.add(entries);
    }
}

impl Collect for Metrics {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.exported.collect_metrics(scrape);
        report! { scrape,
            Gauge "metastore_wal_running_sync_seconds" = self.running_sync_time(), "Seconds for which the running write and sync of the raft log has not returned. 0 if none is running.";
        }
    }
}
