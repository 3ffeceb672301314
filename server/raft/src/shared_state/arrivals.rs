//! Counts, on a follower, the progress of append requests that have added nothing to the log yet.
//! The count tells a slow network from one that blocks entries.
//!
//! A path that drops large packets may deliver the same beginning of a request over each new
//! connection. That is no progress.

use std::time::Duration;

use metastore_peer::PartialFrame;

use crate::types::LogId;

/// A request that keeps arriving for this long is on a slow network. Its bytes count even if an
/// interrupted request has brought them before.
const MIN_SLOW_DURATION: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Arrivals {
    count: u64,
    /// The end of the log at the time when `longest_part` arrived.
    log_end: Option<LogId>,
    /// The size of the longest beginning of a request that has arrived since the log last changed.
    longest_part: usize,
}

impl Arrivals {
    /// Returns a number that grows with each progress.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Records that a part of an append request has arrived while the log ends at `log_end`.
    pub(crate) fn record_part(&mut self, log_end: Option<LogId>, part: PartialFrame) {
        if self.log_end != log_end {
            self.log_end = log_end;
            self.longest_part = 0;
        }
        if part.bytes > self.longest_part || part.duration >= MIN_SLOW_DURATION {
            self.count += 1;
        }
        self.longest_part = self.longest_part.max(part.bytes);
    }

    /// Records a step of the leader's search for the last entry that both logs have.
    pub(crate) fn record_conflict(&mut self) {
        self.count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn repeated_bytes_count_only_on_a_slow_link() {
        let mut arrivals = Arrivals::default();
        let mut is_progress = |index, bytes, seconds| {
            let before = arrivals.count();
            let part = PartialFrame {
                kind: None,
                bytes,
                duration: Duration::from_secs(seconds),
            };
            arrivals.record_part(Some(log_id(1, index)), part);
            arrivals.count() != before
        };

        assert!(is_progress(7, 1_000, 0));
        assert!(is_progress(7, 2_000, 0));
        assert!(!is_progress(7, 1_000, 0), "the next connection");
        assert!(!is_progress(7, 2_000, 0));
        assert!(is_progress(7, 1_500, 1), "a slow repetition");
        assert!(is_progress(8, 1_000, 0), "the next entry");
    }
}
