//! The metrics of the traffic with one other member, under etcd's names.
//!
//! They also record whether that member is *active*, which means that it responds. raft uses this
//! to decide which members are reachable.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_metrics::{Counter, Gauge, GaugeGuard, Histogram, Reading, Scrape, Value, report};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The metrics of one other member, shared by all links to it.
#[derive(Debug)]
pub struct PeerMetrics {
    pub(crate) sent_bytes: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) send_failures: Counter,
    /// The number of messages and responses whose arrival was interrupted.
    pub(crate) receive_failures: Counter,
    /// The time since which the member responds, in milliseconds after `start`; 0 while it does not
    /// respond.
    active_since: AtomicU64,
    start: Instant,
    disconnections: Counter,
    /// Notified when the member stops responding.
    on_lost: Arc<Notify>,
    /// Notified when the member begins to respond.
    pub(crate) on_active: Notify,
    round_trip: Histogram,
    /// The last round-trip time, and the moving average.
    round_trips: Mutex<Option<(Duration, Duration)>>,
    /// The snapshots that were sent to the member.
    pub states_sent: SnapshotTransferMetrics,
    /// The snapshots that were received from the member.
    pub states_received: SnapshotTransferMetrics,
}

/// Metrics of the snapshots transferred in one direction.
#[derive(Debug)]
pub struct SnapshotTransferMetrics {
    successes: Counter,
    failures: Counter,
    in_progress: Gauge,
    time: Histogram,
}

/// Adds the metrics of the other members to a scrape. `peers` has the ID and the metrics of each.
pub(crate) fn report(
    scrape: &mut Scrape,
    local_id: MemberId,
    peers: &[(MemberId, Arc<PeerMetrics>)],
) {
    type Read = fn(&PeerMetrics) -> Option<Value>;
    let hex = |id: MemberId| format!("{id:x}");
    let each = |read: Read| peers.iter().map(move |(id, peer)| ([hex(*id)], read(peer)));
    let pairs = |read: Read| each(read).map(|([id], value)| ([hex(local_id), id], value));
    report! { scrape,
        Gauge "etcd_network_active_peers" ["Local", "Remote"] = pairs(PeerMetrics::read_active), "The current number of active peer connections.";
        Counter "etcd_network_disconnected_peers_total" ["Local", "Remote"] = pairs(|peer| peer.disconnections.read_if_used()), "The total number of disconnected peers.";
        Counter "etcd_network_peer_sent_bytes_total" ["To"] = each(|peer| peer.sent_bytes.read_if_used()), "The total number of bytes sent to peers.";
        Counter "etcd_network_peer_sent_failures_total" ["To"] = each(|peer| peer.send_failures.read_if_used()), "The total number of send failures from peers.";
        Counter "etcd_network_peer_received_bytes_total" ["From"] = each(|peer| peer.received_bytes.read_if_used()), "The total number of bytes received from peers.";
        Counter "etcd_network_peer_received_failures_total" ["From"] = each(|peer| peer.receive_failures.read_if_used()), "The total number of receive failures from peers.";
        Histogram "etcd_network_peer_round_trip_time_seconds" ["To"] = each(|peer| peer.round_trip.read_if_used()), "Round-Trip-Time histogram between peers";

        Gauge "etcd_network_snapshot_send_inflights_total" ["To"] = each(|peer| peer.states_sent.read_in_progress()), "Total number of inflight snapshot sends";
        Counter "etcd_network_snapshot_send_success" ["To"] = each(|peer| peer.states_sent.successes.read_if_used()), "Total number of successful snapshot sends";
        Counter "etcd_network_snapshot_send_failures" ["To"] = each(|peer| peer.states_sent.failures.read_if_used()), "Total number of snapshot send failures";
        Histogram "etcd_network_snapshot_send_total_duration_seconds" ["To"] = each(|peer| peer.states_sent.time.read_if_used()), "Total latency distributions of v3 snapshot sends";

        Gauge "etcd_network_snapshot_receive_inflights_total" ["From"] = each(|peer| peer.states_received.read_in_progress()), "Total number of inflight snapshot receives";
        Counter "etcd_network_snapshot_receive_success" ["From"] = each(|peer| peer.states_received.successes.read_if_used()), "Total number of successful snapshot receives";
        Counter "etcd_network_snapshot_receive_failures" ["From"] = each(|peer| peer.states_received.failures.read_if_used()), "Total number of snapshot receive failures";
        Histogram "etcd_network_snapshot_receive_total_duration_seconds" ["From"] = each(|peer| peer.states_received.time.read_if_used()), "Total latency distributions of v3 snapshot receives";
    }
}

impl PeerMetrics {
    /// Creates the metrics for a member. `on_lost` is notified when that member stops responding.
    pub(crate) fn new(on_lost: Arc<Notify>) -> Self {
        Self {
            sent_bytes: Counter::new(),
            received_bytes: Counter::new(),
            send_failures: Counter::new(),
            receive_failures: Counter::new(),
            active_since: AtomicU64::new(0),
            start: Instant::now(),
            disconnections: Counter::new(),
            on_lost,
            on_active: Notify::new(),
            round_trip: Histogram::new(0.0001, 2.0, 16),
            round_trips: Mutex::default(),
            states_sent: SnapshotTransferMetrics::default(),
            states_received: SnapshotTransferMetrics::default(),
        }
    }
}

impl Default for SnapshotTransferMetrics {
    fn default() -> Self {
        Self {
            successes: Counter::new(),
            failures: Counter::new(),
            in_progress: Gauge::new(),
            time: Histogram::new(0.1, 2.0, 10),
        }
    }
}

impl PeerMetrics {
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.add(bytes as u64);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.add(bytes as u64);
    }

    /// Records that the member has responded.
    pub fn mark_active(&self) {
        if self.active_since.load(Relaxed) == 0 {
            let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
            // The value is at least 1, because 0 means inactive.
            self.active_since.store(now.max(1), Relaxed);
            self.on_active.notify_one();
        }
    }

    /// Records that a request could not be sent. The member is then inactive.
    pub fn mark_unreachable(&self) {
        self.send_failures.inc();
        self.mark_inactive();
    }

    /// Records that a message from the member was interrupted. The member is then inactive.
    pub fn receive_failed(&self) {
        self.receive_failures.inc();
        self.mark_inactive();
    }

    /// Records that the member does not respond.
    pub fn mark_inactive(&self) {
        if self.active_since.swap(0, Relaxed) != 0 {
            self.disconnections.inc();
            self.on_lost.notify_one();
        }
    }

    /// Records a response and its round-trip time. The member is then active.
    pub fn record_round_trip(&self, duration: Duration) {
        let mut round_trips = self.round_trips.lock();
        // The histogram gets the moving average. The thresholds of alerts are made for etcd's
        // average, in which one lost packet does not show.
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

    /// Returns how long the member has been responding without interruption; none if it does not
    /// respond.
    pub fn active_for(&self) -> Option<Duration> {
        match self.active_since.load(Relaxed) {
            0 => None,
            since => Some((self.start.elapsed()).saturating_sub(Duration::from_millis(since))),
        }
    }

    /// Returns whether the member is active, for its gauge. The series is omitted until the member
    /// has responded once.
    fn read_active(&self) -> Option<Value> {
        let is_active = self.active_for().is_some();
        let was_active = is_active || self.disconnections.get() > 0;
        was_active.then_some(is_active).read()
    }
}

impl SnapshotTransferMetrics {
    /// Starts a transfer, which counts as failed unless [`SnapshotTransferGuard::succeed`] is
    /// called.
    pub fn begin(&self) -> SnapshotTransferGuard<'_> {
        SnapshotTransferGuard {
            transfers: self,
            since: Instant::now(),
            arrived: false,
            _in_progress: self.in_progress.track(),
        }
    }

    /// Returns the number of running transfers, for its gauge. The series is omitted until the
    /// first transfer.
    fn read_in_progress(&self) -> Option<Value> {
        let in_progress = self.in_progress.get();
        let begun = in_progress + self.successes.get() + self.failures.get();
        (begun > 0).then_some(in_progress).read()
    }
}

/// Counts one transfer as a success or a failure when it is dropped.
pub struct SnapshotTransferGuard<'a> {
    transfers: &'a SnapshotTransferMetrics,
    since: Instant,
    arrived: bool,
    _in_progress: GaugeGuard<'a>,
}

impl SnapshotTransferGuard<'_> {
    pub fn succeed(mut self) {
        self.arrived = true;
    }
}

impl Drop for SnapshotTransferGuard<'_> {
    fn drop(&mut self) {
        if self.arrived {
            self.transfers.successes.inc();
            self.transfers.time.observe_duration(self.since.elapsed());
        } else {
            self.transfers.failures.inc();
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
        assert_eq!(metrics.disconnections.get(), 0, "it was never there");
        metrics.mark_active();
        metrics.receive_failed();
        metrics.mark_unreachable();
        assert_eq!(metrics.disconnections.get(), 1);
        assert_eq!(metrics.send_failures.get(), 2);
        assert_eq!(metrics.receive_failures.get(), 1);
        assert_eq!(metrics.active_for(), None);
    }

    #[test]
    fn dropped_transfers_count_as_failed() {
        let transfers = SnapshotTransferMetrics::default();
        let (first, second) = (transfers.begin(), transfers.begin());
        assert_eq!(transfers.in_progress.get(), 2);
        first.succeed();
        drop(second);
        assert_eq!(
            (transfers.successes.get(), transfers.failures.get()),
            (1, 1)
        );
        assert_eq!(transfers.in_progress.get(), 0);
        assert_eq!(transfers.time.snapshot().count, 1);
    }
}
