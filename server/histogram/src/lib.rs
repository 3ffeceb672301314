//! A histogram that any crate can fill and that `/metrics` reports: a count for each bucket, and the sum of the values.
//!
//! Guarantees: observing a value takes no lock and allocates no memory.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Counts values by size.
#[derive(Debug)]
pub struct Histogram {
    /// Upper bounds of the buckets in ascending order. A value equal to a bound belongs to the bucket of that bound.
    bounds: Box<[f64]>,
    /// One count for each bound, and one for the values above the last bound.
    counts: Box<[AtomicU64]>,
    /// The bits of an `f64`.
    sum: AtomicU64,
}

/// The content of a histogram at one point in time.
#[derive(Debug, Clone, PartialEq)]
pub struct HistogramSnapshot {
    /// For each bound, the number of values that are not greater.
    pub buckets: Vec<(f64, u64)>,
    /// Number of all values.
    pub count: u64,
    /// Sum of all values.
    pub sum: f64,
}

impl Histogram {
    /// Creates a histogram with `buckets` buckets. The bound of the first one is `start`, and each following bound is
    /// `factor` times the previous one (Prometheus' `ExponentialBuckets`).
    #[must_use]
    pub fn exponential(start: f64, factor: f64, buckets: usize) -> Self {
        let bounds = std::iter::successors(Some(start), |bound| Some(bound * factor));
        Self {
            bounds: bounds.take(buckets).collect(),
            counts: (0..=buckets).map(|_| AtomicU64::new(0)).collect(),
            sum: AtomicU64::new(0f64.to_bits()),
        }
    }

    pub fn observe(&self, value: f64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].fetch_add(1, Relaxed);
        let add = |sum| Some((f64::from_bits(sum) + value).to_bits());
        // `add` always returns a value, so the update cannot fail.
        let _ = self.sum.fetch_update(Relaxed, Relaxed, add);
    }

    /// Adds a duration in seconds.
    pub fn observe_duration(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    /// Adds a duration in whole milliseconds, as etcd does.
    pub fn observe_millis(&self, time: Duration) {
        self.observe(time.as_millis() as f64);
    }

    /// Returns the current content.
    #[must_use]
    pub fn snapshot(&self) -> HistogramSnapshot {
        let mut count = 0;
        let mut buckets = Vec::with_capacity(self.bounds.len());
        for (bound, number) in self.bounds.iter().zip(&self.counts) {
            count += number.load(Relaxed);
            buckets.push((*bound, count));
        }
        count += self.counts[self.bounds.len()].load(Relaxed);
        HistogramSnapshot {
            buckets,
            count,
            sum: f64::from_bits(self.sum.load(Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let histogram = Histogram::exponential(1.0, 2.0, 3);
        for value in [0.5, 1.0, 1.5, 4.0, 5.0] {
            histogram.observe(value);
        }
        let reading = histogram.snapshot();
        assert_eq!(reading.buckets, [(1.0, 2), (2.0, 3), (4.0, 4)]);
        assert_eq!(reading.count, 5);
        assert!((reading.sum - 12.0).abs() < f64::EPSILON);
    }

    #[test]
    fn durations_are_observed_in_seconds_or_whole_milliseconds() {
        let seconds = Histogram::exponential(0.001, 2.0, 14);
        seconds.observe_duration(Duration::from_millis(3));
        assert_eq!(seconds.snapshot().buckets[2], (0.004, 1));
        let millis = Histogram::exponential(1.0, 2.0, 13);
        millis.observe_millis(Duration::from_micros(2900));
        assert!((millis.snapshot().sum - 2.0).abs() < f64::EPSILON);
    }

    #[test]
    fn concurrent_observations_are_counted() {
        let histogram = Histogram::exponential(1.0, 2.0, 2);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..1000).for_each(|_| histogram.observe(2.0)));
            }
        });
        let reading = histogram.snapshot();
        assert_eq!((reading.count, reading.buckets[1].1), (4000, 4000));
        assert!((reading.sum - 8000.0).abs() < f64::EPSILON);
    }
}
