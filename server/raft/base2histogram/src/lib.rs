//! Replaces the crate `base2histogram` for openraft, with histograms that record nothing.
//!
//! openraft 0.10.0-alpha.37 fills histograms even without its feature `runtime-stats`, when no function returns them. The
//! first one makes the real crate compute 26 MiB of lookup tables. openraft 0.10.2 creates none; delete this crate then.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that discards all values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a value.
    pub fn record(&mut self, _value: u64) {}

    /// Discards a value that occurred several times.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns the percentiles of an empty histogram.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The percentiles of a histogram, which are all 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of values.
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not recorded")
    }
}

/// A chart of histograms, which stays empty.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates a chart.
    pub fn new() -> Self {
        Self
    }

    /// Discards a histogram.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
