//! Decides how much disk space the log may use for entries that the state already includes, and
//! that are retained only for slow followers. The task that purges the log asks before each purge.
//! This module does no I/O.
//!
//! Guarantees that the log gives this space up well before the free space falls to 128 MiB, where
//! writes are rejected, and before it falls to 256 MiB, where backups on the same disk are deleted.

/// The retained entries use at most half of the space that remains if this much is left free.
const RESERVED_BYTES: u64 = 512 << 20;
/// With less free space than this, no follower can delay a purge.
const SCARCE_BYTES: u64 = 256 << 20;
/// At least this much of the log is retained for followers that are slightly behind. While writes
/// are rejected, it is the maximum instead.
const MIN_RETAINED_BYTES: u64 = 16 << 20;

/// The use of the log's file system at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogBudget {
    pub(super) free_bytes: u64,
    pub(super) log_bytes: u64,
    /// The number of bytes that the next flush of the engine writes to this file system.
    pub(super) flush_bytes: u64,
    /// Whether writes are rejected for lack of space. The reason can also be the engine's disk.
    pub(super) is_full: bool,
}

impl LogBudget {
    /// Returns the size of the log that may be retained. Neither appends nor purges change the
    /// result, because it depends on the sum of the free space and the log.
    pub(super) fn max_retained_bytes(self) -> u64 {
        let space = self.free_bytes + self.log_bytes;
        let share = space.saturating_sub(RESERVED_BYTES + self.flush_bytes) / 2;
        if self.is_full {
            share.min(MIN_RETAINED_BYTES)
        } else {
            share.max(MIN_RETAINED_BYTES)
        }
    }

    /// Returns whether writes are about to be rejected unless the log is purged.
    pub(super) fn is_scarce(self) -> bool {
        self.free_bytes < SCARCE_BYTES + self.flush_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(free_mib: u64, log_mib: u64) -> LogBudget {
        LogBudget {
            free_bytes: free_mib << 20,
            log_bytes: log_mib << 20,
            flush_bytes: 0,
            is_full: false,
        }
    }

    fn retained_mib(budget: LogBudget) -> u64 {
        budget.max_retained_bytes() >> 20
    }

    #[test]
    fn the_log_gets_half_of_the_space_beyond_the_reserve() {
        assert_eq!(retained_mib(budget(2560, 0)), 1024);
        assert_eq!(retained_mib(budget(1536, 1024)), 1024);
        assert_eq!(retained_mib(budget(300, 400)), 94);
        assert_eq!(retained_mib(budget(300, 100)), 16);
    }

    #[test]
    fn the_next_dump_of_the_memory_engine_keeps_its_space() {
        let mut budget = budget(1200, 400);
        assert!(!budget.is_scarce());
        budget.flush_bytes = 1000 << 20;
        assert!(budget.is_scarce());
        assert_eq!(retained_mib(budget), 44);
    }

    #[test]
    fn a_full_disk_retains_nothing_unless_it_is_another_one() {
        for (free_mib, expected) in [(100, 0), (5000, 16)] {
            let mut budget = budget(free_mib, 70);
            budget.is_full = true;
            assert_eq!(retained_mib(budget), expected);
        }
    }
}
