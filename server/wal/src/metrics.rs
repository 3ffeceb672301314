//! Metrics of the log.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_histogram::{Histogram, HistogramSnapshot};
use parking_lot::Mutex;

/// Counters since the log was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Metrics {
    /// Syncs of records, without those of segments being prepared.
    pub syncs: u64,
    /// Total duration of these syncs.
    pub sync_time: Duration,
    /// Duration of the last of them.
    pub last_sync_time: Duration,
    /// How long the current record has been waiting for its write and its sync; zero if there is none.
    pub running_sync_time: Duration,
    /// Size of the written records, with their padding.
    pub bytes: u64,
    /// Written records. Operations that were queued together share one.
    pub records: u64,
    /// Written entries.
    pub entries: u64,
}

/// Durations since the log was opened, in seconds, with the buckets of etcd's metrics.
#[derive(Debug, Clone, PartialEq)]
pub struct DurationHistograms {
    /// Syncs of records.
    pub sync: HistogramSnapshot,
    /// Writes of records, without the sync.
    pub write: HistogramSnapshot,
}

#[derive(Debug)]
pub(super) struct Counters {
    sync: Histogram,
    write: Histogram,
    last_sync_time: Mutex<Duration>,
    writing_since: Mutex<Option<Instant>>,
    bytes: AtomicU64,
    records: AtomicU64,
    entries: AtomicU64,
}

impl Default for Counters {
    fn default() -> Self {
        let seconds = || Histogram::exponential(0.001, 2.0, 14);
        Self {
            sync: seconds(),
            write: seconds(),
            last_sync_time: Mutex::default(),
            writing_since: Mutex::default(),
            bytes: AtomicU64::new(0),
            records: AtomicU64::new(0),
            entries: AtomicU64::new(0),
        }
    }
}

impl Counters {
    pub(super) fn synced(&self, elapsed: Duration) {
        self.sync.observe_duration(elapsed);
        *self.last_sync_time.lock() = elapsed;
    }

    /// Records since when a record is being written and synced; none when that has ended.
    pub(super) fn set_writing_since(&self, since: Option<Instant>) {
        *self.writing_since.lock() = since;
    }

    pub(super) fn written(&self, bytes: u64, entries: u64, elapsed: Duration) {
        self.write.observe_duration(elapsed);
        self.records.fetch_add(1, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
        self.entries.fetch_add(entries, Relaxed);
    }

    pub(super) fn read(&self) -> Metrics {
        let sync = self.sync.snapshot();
        let writing_since = *self.writing_since.lock();
        Metrics {
            syncs: sync.count,
            sync_time: Duration::try_from_secs_f64(sync.sum).unwrap_or_default(),
            last_sync_time: *self.last_sync_time.lock(),
            running_sync_time: writing_since.map_or(Duration::ZERO, |since| since.elapsed()),
            bytes: self.bytes.load(Relaxed),
            records: self.records.load(Relaxed),
            entries: self.entries.load(Relaxed),
        }
    }

    pub(super) fn times(&self) -> DurationHistograms {
        DurationHistograms {
            sync: self.sync.snapshot(),
            write: self.write.snapshot(),
        }
    }
}
