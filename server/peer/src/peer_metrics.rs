//! Metrics of the traffic with one other member.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_histogram::{Histogram, HistogramSnapshot};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The metrics of one other member, shared by all links to it.
#[derive(Debug)]
pub struct PeerMetrics {
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
    send_failures: AtomicU64,
    receive_failures: AtomicU64,
    /// Since when the member responds, in milliseconds after `start`; 0 while it does not.
    active_since: AtomicU64,
    start: Instant,
    disconnections: AtomicU64,
    /// Notified when the member stops responding.
    on_lost: Arc<Notify>,
    round_trip: Histogram,
    /// The last round-trip time, and the moving average.
    round_trips: Mutex<Option<(Duration, Duration)>>,
    /// Snapshots sent to it.
    pub states_sent: SnapshotTransferMetrics,
    /// Snapshots received from it.
    pub states_received: SnapshotTransferMetrics,
}

/// Metrics of the snapshots transferred in one direction.
#[derive(Debug)]
pub struct SnapshotTransferMetrics {
    successes: AtomicU64,
    failures: AtomicU64,
    in_progress: AtomicI64,
    time: Histogram,
}

/// The counters of one other member since the start.
#[derive(Debug, Clone, PartialEq)]
pub struct PeerCounters {
    /// The member.
    pub id: u64,
    /// Size of the messages sent to it.
    pub sent_bytes: u64,
    /// Size of the messages received from it.
    pub received_bytes: u64,
    pub send_failures: u64,
    /// Messages and responses that were interrupted.
    pub receive_failures: u64,
    /// Whether it responded to the last request.
    pub active: bool,
    /// How often it stopped responding.
    pub disconnections: u64,
    /// The moving average of the round-trip time in seconds.
    pub round_trip: HistogramSnapshot,
    /// Snapshots sent to it.
    pub states_sent: TransferCounters,
    /// Snapshots received from it.
    pub states_received: TransferCounters,
}

/// The counters of snapshot transfers in one direction.
#[derive(Debug, Clone, PartialEq)]
pub struct TransferCounters {
    pub successes: u64,
    pub failures: u64,
    pub in_progress: i64,
    /// Duration of the completed transfers in seconds.
    pub time: HistogramSnapshot,
}

impl PeerMetrics {
    /// `on_lost` is notified when the member stops responding.
    pub(crate) fn new(on_lost: Arc<Notify>) -> Self {
        Self {
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            send_failures: AtomicU64::new(0),
            receive_failures: AtomicU64::new(0),
            active_since: AtomicU64::new(0),
            start: Instant::now(),
            disconnections: AtomicU64::new(0),
            on_lost,
            round_trip: Histogram::exponential(0.0001, 2.0, 16),
            round_trips: Mutex::default(),
            states_sent: SnapshotTransferMetrics::default(),
            states_received: SnapshotTransferMetrics::default(),
        }
    }
}

impl Default for SnapshotTransferMetrics {
    fn default() -> Self {
        Self {
            successes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            in_progress: AtomicI64::new(0),
            time: Histogram::exponential(0.1, 2.0, 10),
        }
    }
}

impl PeerMetrics {
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Records that the member has responded.
    pub fn mark_active(&self) {
        if self.active_since.load(Relaxed) == 0 {
            let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.active_since.store(now.max(1), Relaxed);
        }
    }

    /// Records that a request could not be sent.
    pub fn mark_unreachable(&self) {
        self.send_failures.fetch_add(1, Relaxed);
        self.mark_inactive();
    }

    /// Records that a message from the member was interrupted.
    pub fn receive_failed(&self) {
        self.receive_failures.fetch_add(1, Relaxed);
        self.mark_inactive();
    }

    /// Records that the member does not respond.
    pub fn mark_inactive(&self) {
        if self.active_since.swap(0, Relaxed) != 0 {
            self.disconnections.fetch_add(1, Relaxed);
            self.on_lost.notify_one();
        }
    }

    /// Records a response and its round-trip time.
    pub fn record_round_trip(&self, duration: Duration) {
        let mut round_trips = self.round_trips.lock();
        // The thresholds of alerts are made for etcd's average, in which one lost packet does not show.
        let average = round_trips.map_or(duration, |(_, average)| (average * 7 + duration) / 8);
        *round_trips = Some((duration, average));
        self.round_trip.observe_duration(average);
        self.mark_active();
    }

    /// Returns the last round-trip time; zero before the first.
    pub(crate) fn last_round_trip(&self) -> Duration {
        let round_trips = *self.round_trips.lock();
        round_trips.map_or(Duration::ZERO, |(last, _)| last)
    }

    /// Returns how long the member has been responding without interruption; none if it does not respond.
    pub fn active_for(&self) -> Option<Duration> {
        match self.active_since.load(Relaxed) {
            0 => None,
            since => Some((self.start.elapsed()).saturating_sub(Duration::from_millis(since))),
        }
    }

    pub(crate) fn read(&self, id: u64) -> PeerCounters {
        PeerCounters {
            id,
            sent_bytes: self.sent_bytes.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            send_failures: self.send_failures.load(Relaxed),
            receive_failures: self.receive_failures.load(Relaxed),
            active: self.active_for().is_some(),
            disconnections: self.disconnections.load(Relaxed),
            round_trip: self.round_trip.snapshot(),
            states_sent: self.states_sent.read(),
            states_received: self.states_received.read(),
        }
    }
}

impl SnapshotTransferMetrics {
    /// Starts a transfer, which counts as failed unless [`SnapshotTransferGuard::succeed`] is called.
    pub fn begin(&self) -> SnapshotTransferGuard<'_> {
        self.in_progress.fetch_add(1, Relaxed);
        SnapshotTransferGuard {
            transfers: self,
            since: Instant::now(),
            arrived: false,
        }
    }

    fn read(&self) -> TransferCounters {
        TransferCounters {
            successes: self.successes.load(Relaxed),
            failures: self.failures.load(Relaxed),
            in_progress: self.in_progress.load(Relaxed),
            time: self.time.snapshot(),
        }
    }
}

pub struct SnapshotTransferGuard<'a> {
    transfers: &'a SnapshotTransferMetrics,
    since: Instant,
    arrived: bool,
}

impl SnapshotTransferGuard<'_> {
    pub fn succeed(mut self) {
        self.arrived = true;
    }
}

impl Drop for SnapshotTransferGuard<'_> {
    fn drop(&mut self) {
        self.transfers.in_progress.fetch_sub(1, Relaxed);
        if self.arrived {
            self.transfers.successes.fetch_add(1, Relaxed);
            self.transfers.time.observe_duration(self.since.elapsed());
        } else {
            self.transfers.failures.fetch_add(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_one_disconnection_of_an_inactive_member() {
        let metrics = PeerMetrics::new(Arc::default());
        metrics.mark_unreachable();
        assert_eq!(metrics.read(7).disconnections, 0, "it was never there");
        metrics.mark_active();
        metrics.receive_failed();
        metrics.mark_unreachable();
        let counters = metrics.read(7);
        assert_eq!((counters.id, counters.disconnections), (7, 1));
        assert_eq!((counters.send_failures, counters.receive_failures), (2, 1));
        assert!(!counters.active);
    }

    #[test]
    fn dropped_transfers_count_as_failed() {
        let transfers = SnapshotTransferMetrics::default();
        let (first, second) = (transfers.begin(), transfers.begin());
        assert_eq!(transfers.read().in_progress, 2);
        first.succeed();
        drop(second);
        let counters = transfers.read();
        assert_eq!(
            (counters.successes, counters.failures, counters.in_progress),
            (1, 1, 0)
        );
        assert_eq!(counters.time.count, 1);
    }
}
