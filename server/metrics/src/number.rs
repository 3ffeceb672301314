//! Counters and gauges without labels, for use as fields in the macro `metrics!`. Both are one
//! atomic number, which many threads can update without a lock.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A number that only grows.
pub type Counter = Number<true>;

/// A number that can also be set.
pub type Gauge = Number<false>;

#[derive(Debug, Default)]
pub struct Number<const IS_COUNTER: bool>(AtomicU64);

impl<const IS_COUNTER: bool> Number<IS_COUNTER> {
    pub fn new() -> Self {
        Self::default()
    }

    #[inline]
    pub fn inc(&self) {
        self.add(1);
    }

    #[inline]
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Gauge {
    pub fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    /// Adds 1 to the gauge, and returns a guard that subtracts it again when it is dropped.
    pub fn track(&self) -> GaugeGuard<'_> {
        self.inc();
        GaugeGuard(self)
    }
}

#[must_use]
pub struct GaugeGuard<'a>(&'a Gauge);

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}
