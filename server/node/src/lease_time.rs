//! The clock with which the lessor, which keeps the deadlines of leases on the leader, measures
//! their TTLs. The clock stands still for the time in which this process is not running.
//!
//! A process that is suspended, or gets no CPU time, receives no renewals. Its clients may have
//! sent renewals all the same, so that time must not count against their leases. If the whole host
//! is suspended, the monotonic clock already stops by itself.

use std::time::{Duration, Instant};

/// If more time than this passes between two calls of `LeaseTime::at`, the process counts as
/// suspended for all of that time. In a running process, the task that revokes expired leases
/// causes a call more often than this.
const GAP_MAX: Duration = Duration::from_secs(1);

/// Follows the monotonic clock, but ignores long gaps between two readings.
#[derive(Debug, Default)]
pub(crate) struct LeaseTime {
    /// The latest reading of the monotonic clock.
    last: Option<Instant>,
    /// The sum of all long gaps.
    lost: Duration,
}

impl LeaseTime {
    /// Converts a reading of the monotonic clock to the time for leases, which never decreases.
    pub(crate) fn at(&mut self, now: Instant) -> Instant {
        let last = self.last.map_or(now, |last| last.max(now));
        let gap = self.last.map_or(Duration::ZERO, |previous| last - previous);
        if gap > GAP_MAX {
            self.lost += gap;
            tracing::warn!(
                ?gap,
                "this process was suspended; all leases are extended by that time"
            );
        }

        self.last = Some(last);
        last.checked_sub(self.lost).unwrap_or(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_stops_while_the_process_is_suspended() {
        let start = Instant::now() + Duration::from_secs(3600);
        let after = |millis| start + Duration::from_millis(millis);
        let mut time = LeaseTime::default();
        let samples = [0, 500, 1400, 9000, 9500, 9400, 20_000, 20_100];
        let read = samples.map(|millis| time.at(after(millis)));
        let expected = [0, 500, 1400, 1400, 1900, 1900, 1900, 2000];
        assert_eq!(read, expected.map(after));
    }
}
