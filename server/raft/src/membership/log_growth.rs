//! Stores the recent lengths of the leader's log, so that the leader can look up the length at an
//! earlier time. It needs that to decide whether a new member has caught up.
//!
//! On a slow connection some entries are always in flight, so a new member never has the whole log.
//! It counts as caught up when it has all entries that the log had at that earlier time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(crate) struct LogGrowth {
    /// The lengths that are more recent than the requested age, each with the time at which the log
    /// reached it.
    recent: VecDeque<(Instant, u64)>,
    /// The newest length that is older than the requested age.
    earlier: Option<u64>,
}

impl LogGrowth {
    /// Records the length at `now`. Returns the length that the log had `age` ago, or none if that
    /// is unknown.
    pub(crate) fn record(&mut self, now: Instant, length: u64, age: Duration) -> Option<u64> {
        let last = self.recent.back().map(|(_, last)| *last).or(self.earlier);
        if last != Some(length) {
            self.recent.push_back((now, length));
        }

        let is_old = |(since, _): &&(Instant, u64)| now.saturating_duration_since(*since) > age;
        while let Some((_, length)) = self.recent.front().filter(is_old) {
            self.earlier = Some(*length);
            self.recent.pop_front();
        }
        self.earlier
    }

    /// Returns whether [`Self::record`] will later return another length, even if the log does not
    /// grow.
    pub(crate) fn is_pending(&self) -> bool {
        !self.recent.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_earlier_length_even_if_the_log_does_not_grow() {
        let (start, age) = (Instant::now(), Duration::from_secs(2));
        let at = |millis| start + Duration::from_millis(millis);
        let mut growth = LogGrowth::default();
        assert_eq!(growth.record(at(0), 7, age), None);
        assert!(growth.is_pending());
        assert_eq!(growth.record(at(1000), 8, age), None);
        assert_eq!(growth.record(at(2500), 8, age), Some(7));
        assert_eq!(growth.record(at(3500), 8, age), Some(8));
        assert!(!growth.is_pending());
        // Nothing was recorded meanwhile, because the log did not grow.
        assert_eq!(growth.record(at(60_000), 9, age), Some(8));
        assert_eq!(growth.record(at(61_500), 10, age), Some(8));
        assert_eq!(growth.record(at(62_500), 10, age), Some(9));
    }
}
