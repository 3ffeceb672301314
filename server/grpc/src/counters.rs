//! Counts the calls and messages of a method.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::code::Code;

/// Upper bounds of the duration buckets: the defaults of the Prometheus library.
pub const DURATION_BUCKETS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

#[derive(Debug, Default)]
pub struct MethodCounters {
    started: AtomicU64,
    handled: [AtomicU64; Code::COUNT],
    received: AtomicU64,
    sent: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    /// One more than the bounds, for longer durations.
    handling: [AtomicU64; DURATION_BUCKETS.len() + 1],
    handling_nanos: AtomicU64,
}

impl MethodCounters {
    #[inline]
    pub fn record_started(&self) {
        self.started.fetch_add(1, Ordering::Relaxed);
    }

    #[inline]
    pub fn received(&self, bytes: usize) {
        self.received.fetch_add(1, Ordering::Relaxed);
        self.received_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    #[inline]
    pub fn sent(&self, bytes: usize) {
        self.sent.fetch_add(1, Ordering::Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the number of requests that ended with this code.
    pub fn handled(&self, code: Code) -> u64 {
        self.handled[code as usize].load(Ordering::Relaxed)
    }

    pub fn started(&self) -> u64 {
        self.started.load(Ordering::Relaxed)
    }

    /// Returns the numbers of received and of sent messages.
    pub fn messages(&self) -> (u64, u64) {
        (
            self.received.load(Ordering::Relaxed),
            self.sent.load(Ordering::Relaxed),
        )
    }

    /// Returns the received and the sent bytes.
    pub fn bytes(&self) -> (u64, u64) {
        (
            self.received_bytes.load(Ordering::Relaxed),
            self.sent_bytes.load(Ordering::Relaxed),
        )
    }

    /// Returns the number of requests in each bucket, and their total duration in seconds.
    pub fn handling(&self) -> ([u64; DURATION_BUCKETS.len() + 1], f64) {
        let buckets = std::array::from_fn(|bucket| self.handling[bucket].load(Ordering::Relaxed));
        let total = Duration::from_nanos(self.handling_nanos.load(Ordering::Relaxed));
        (buckets, total.as_secs_f64())
    }

    #[inline]
    pub fn record_finished(&self, code: Code, took: Duration) {
        self.handled[code as usize].fetch_add(1, Ordering::Relaxed);
        let seconds = took.as_secs_f64();
        let bucket = DURATION_BUCKETS
            .iter()
            .position(|&bound| seconds <= bound)
            .unwrap_or(DURATION_BUCKETS.len());
        self.handling[bucket].fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.handling_nanos.fetch_add(nanos, Ordering::Relaxed);
    }
}
