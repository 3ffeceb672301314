//! Tells a lasting shortage of disk space from a passing one, so that no backup is deleted for a
//! passing one. The `pruner` adds a sample before each decision.
//!
//! Space that other files take counts only after ten minutes. Space that the backups take
//! themselves counts at once, so that on a small disk the oldest backups give way to new changes
//! without a pause.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::headroom;

/// The time after which a shortage counts as lasting.
const SHORTAGE_TIMEOUT: Duration = Duration::from_secs(600);

struct Sample {
    at: Instant,
    /// The free space plus the size of the backups. Only other files change this sum.
    space_bytes: u64,
}

#[derive(Default)]
pub(crate) struct FreeSpace {
    /// The recent samples that have more space than all later ones, oldest first. So the first is
    /// the maximum of the last `SHORTAGE_TIMEOUT`.
    peaks: VecDeque<Sample>,
}

impl FreeSpace {
    /// Adds a sample, and returns the lasting free space: what would be free if other files took
    /// only as much as at their recent minimum.
    pub(crate) fn observe(
        &mut self,
        now: Instant,
        free_bytes: u64,
        backup_bytes: u64,
        reserve_bytes: u64,
    ) -> u64 {
        // Nothing is known about the time before the first sample. If that sample shows a shortage,
        // it is recorded as unlimited space, so that the shortage counts as having just begun.
        let is_short = free_bytes < reserve_bytes.saturating_add(headroom(backup_bytes));
        let space_bytes = if self.peaks.is_empty() && is_short {
            u64::MAX
        } else {
            free_bytes + backup_bytes
        };

        self.peaks
            .retain(|peak| peak.space_bytes > space_bytes && now - peak.at < SHORTAGE_TIMEOUT);
        self.peaks.push_back(Sample {
            at: now,
            space_bytes,
        });
        self.peaks[0].space_bytes.saturating_sub(backup_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESERVE: u64 = 500;

    /// Observes the free space and the size of the backups once a second, each for some seconds.
    fn lasting_after(periods: &[(u64, u64, u64)]) -> u64 {
        let mut free_space = FreeSpace::default();
        let mut now = Instant::now();
        let mut lasting = 0;
        for (seconds, free_bytes, backup_bytes) in periods {
            for _ in 0..*seconds {
                now += Duration::from_secs(1);
                lasting = free_space.observe(now, *free_bytes, *backup_bytes, RESERVE);
            }
        }
        lasting
    }

    #[test]
    fn a_shortage_counts_after_ten_minutes_without_a_break() {
        assert_eq!(lasting_after(&[(1, 900, 80), (599, 400, 80)]), 900);
        assert_eq!(lasting_after(&[(1, 900, 80), (600, 400, 80)]), 400);
        let with_a_break = [(1, 900, 80), (500, 400, 80), (1, 700, 80), (500, 400, 80)];
        assert_eq!(lasting_after(&with_a_break), 700);
    }

    #[test]
    fn a_shortage_at_the_start_begins_then() {
        assert!(lasting_after(&[(600, 400, 80)]) > RESERVE);
        assert_eq!(lasting_after(&[(601, 400, 80)]), 400);
    }

    #[test]
    fn the_growth_of_the_backups_counts_at_once() {
        assert_eq!(lasting_after(&[(1, 900, 80), (1, 480, 500)]), 480);
    }
}
