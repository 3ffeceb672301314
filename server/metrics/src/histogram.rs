//! A histogram for Prometheus, which many threads can update without a lock. It has a count for
//! each bucket, and the sum of all values. A scrape of `/metrics` reads it with `snapshot`.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

#[derive(Debug)]
pub struct Histogram {
    /// Upper bounds of the buckets in ascending order. A value equal to a bound belongs to the
    /// bucket of that bound.
    bounds: Box<[f64]>,
    /// One count for each bound, and one for the values above the last bound.
    counts: Box<[AtomicU64]>,
    /// The sum of all values, stored as the bits of an `f64`.
    sum: AtomicU64,
}

/// The values of a [`Histogram`] at one time.
#[derive(Debug, Clone, PartialEq)]
pub struct HistogramSnapshot {
    /// For each bound, the number of values that are not greater.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

impl Histogram {
    /// Creates a histogram with `buckets` buckets. The bound of the first one is `start`, and each
    /// following bound is `factor` times the previous one (Prometheus' `ExponentialBuckets`).
    pub fn new(start: f64, factor: f64, buckets: usize) -> Self {
        let bounds = std::iter::successors(Some(start), |bound| Some(bound * factor));
        Self::with_bounds(bounds.take(buckets).collect())
    }

    fn with_bounds(bounds: Box<[f64]>) -> Self {
        Self {
            counts: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            bounds,
            sum: AtomicU64::new(0f64.to_bits()),
        }
    }

    #[inline]
    pub fn observe(&self, value: f64) {
        // Most values are in the first buckets, so a linear search is cheaper than a binary one.
        let bucket = self.bounds.iter().position(|bound| value <= *bound);
        let bucket = bucket.unwrap_or(self.bounds.len());
        self.counts[bucket].fetch_add(1, Relaxed);

        let add = |sum| Some((f64::from_bits(sum) + value).to_bits());
        // `add` always returns a value, so the update cannot fail.
        let _ = self.sum.fetch_update(Relaxed, Relaxed, add);
    }

    /// Adds a duration in seconds.
    #[inline]
    pub fn observe_duration(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    /// Adds a duration in whole milliseconds, as etcd does.
    pub fn observe_millis(&self, time: Duration) {
        self.observe(time.as_millis() as f64);
    }

    /// Returns a timer. When it is dropped, it adds the elapsed seconds to the histogram.
    pub fn start_timer(&self) -> Timer<'_> {
        Timer(self, Instant::now())
    }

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

impl Default for Histogram {
    /// Creates a histogram with the default buckets of Prometheus' libraries.
    fn default() -> Self {
        let bounds = [
            0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
        ];
        Self::with_bounds(bounds.into())
    }
}

#[must_use]
pub struct Timer<'a>(&'a Histogram, Instant);

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.0.observe_duration(self.1.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let histogram = Histogram::new(1.0, 2.0, 3);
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
        let seconds = Histogram::new(0.001, 2.0, 14);
        seconds.observe_duration(Duration::from_millis(3));
        assert_eq!(seconds.snapshot().buckets[2], (0.004, 1));
        let millis = Histogram::new(1.0, 2.0, 13);
        millis.observe_millis(Duration::from_micros(2900));
        assert!((millis.snapshot().sum - 2.0).abs() < f64::EPSILON);
    }

    #[test]
    fn concurrent_observations_are_counted() {
        let histogram = Histogram::new(1.0, 2.0, 2);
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
