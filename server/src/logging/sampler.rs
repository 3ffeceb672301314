//! Limits how many lines with the same level and message are logged in a second. The logger asks
//! the sampler before it formats a line.
//!
//! This works like the sampler of zap, with etcd's settings (`DefaultZapLoggerConfig`).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::level::Level;

/// In each second, this many equal lines are all written.
const FIRST: u64 = 100;
/// Of the further equal lines in that second, one in this many is written.
const THEREAFTER: u64 = 100;
/// The number of counters. Messages whose hashes select the same counter are counted together.
const COUNTERS: usize = 1024;

/// Counts the lines with the same level and message per second.
pub(super) struct Sampler {
    start: Instant,
    /// The upper 32 bits of a counter hold a second since `start`, and the lower ones hold the
    /// number of lines in that second.
    counters: Box<[AtomicU64]>,
}

impl Default for Sampler {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            counters: (0..COUNTERS).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl Sampler {
    /// Counts a line, and returns whether it is to be written. A line of level `panic` or `fatal`
    /// always is, because it says why the process ends.
    pub(super) fn should_log(&self, level: Level, message: &str) -> bool {
        level >= Level::Panic
            || self.should_log_in_second(self.start.elapsed().as_secs(), level, message)
    }

    fn should_log_in_second(&self, second: u64, level: Level, message: &str) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((level, message));
        let counter = &self.counters[hash as usize % COUNTERS];

        let before = counter.load(Ordering::Relaxed);
        let count = if before >> 32 == second & 0xffff_ffff {
            (before & 0xffff_ffff) + 1
        } else {
            1
        };
        // Two threads may update a counter at the same time. Then one line more or less is written,
        // which does no harm.
        counter.store((second << 32) | count, Ordering::Relaxed);

        count <= FIRST || (count - FIRST).is_multiple_of(THEREAFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_hundred_of_a_second_and_then_every_hundredth_are_written() {
        let sampler = Sampler::default();
        let written = (0..1000)
            .filter(|_| sampler.should_log_in_second(1, Level::Warn, "x"))
            .count();
        assert_eq!(written, 100 + 9);
        assert!(
            sampler.should_log_in_second(1, Level::Info, "x")
                && sampler.should_log_in_second(2, Level::Warn, "x")
        );
    }
}
