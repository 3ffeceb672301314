//! Decides which backups are deleted, and when the next one begins. Does no I/O.

use std::time::Duration;

/// Maximum time between two snapshots.
const MAX_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A backup is deleted as a whole, so it gets only this fraction of the age and of the size.
const PARTS: u32 = 4;
/// The share of the disk that stays free. The kubelet evicts pods below a tenth.
const RESERVE_PERCENT: u64 = 15;
const MIN_RESERVE_BYTES: u64 = 512 << 20;
const MAX_RESERVE_BYTES: u64 = 10 << 30;
/// With less disk space, a member is about to reject writes.
const CRITICAL_FREE_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// How far back the state can be restored.
    pub retention: Duration,
    pub max_bytes: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// When the backup began.
    pub(crate) unix_time: u64,
    /// Where it ends.
    pub(crate) revision: i64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) changes_bytes: u64,
}

impl Usage {
    fn bytes(&self) -> u64 {
        self.snapshot_bytes + self.changes_bytes
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Disk {
    pub(crate) bytes: u64,
    pub(crate) free_bytes: u64,
    /// Whether the member's data or log is on it, too.
    pub(crate) is_shared: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the backups need more space than --backup-max-bytes allows")]
    Size,
    #[error("backups leave {} MiB of their disk free, and it has no more space", .0 >> 20)]
    Disk(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Decision {
    /// How many of the oldest backups are deleted.
    pub(crate) deletions: usize,
    /// Why nothing may be written even then.
    pub(crate) obstacle: Option<Obstacle>,
}

pub(crate) struct Situation {
    pub(crate) limits: Limits,
    /// The oldest first.
    pub(crate) backups: Vec<Usage>,
    pub(crate) disk: Disk,
    pub(crate) unix_time: u64,
    /// Whether the member's own data is known to continue the newest backup.
    pub(crate) is_newest_continued: bool,
}

impl Situation {
    pub(crate) fn bytes(&self) -> u64 {
        self.backups.iter().map(Usage::bytes).sum()
    }

    /// Decides how to keep the limits while changes are archived.
    pub(crate) fn make_room_for_changes(&self) -> Decision {
        let decision = self.make_room(0);
        let older = self.older();
        let deletions = match decision.obstacle {
            Some(Obstacle::Size) => older,
            Some(Obstacle::Disk(_)) if self.disk.is_shared => {
                let is_critical = self.free_bytes_after(older) < CRITICAL_FREE_BYTES;
                let gives_up_newest = is_critical && self.is_newest_continued;
                (older + usize::from(gives_up_newest)).min(self.backups.len())
            }
            _ => decision.deletions,
        };
        Decision {
            deletions,
            ..decision
        }
    }

    /// Decides how to add a snapshot. The newest backup stays until then, even beyond the size.
    pub(crate) fn make_room_for_snapshot(&self, bytes: u64) -> Decision {
        let (deletions, obstacle) = match self.make_room(bytes) {
            _ if bytes > self.limits.max_bytes / 2 => (self.expired(), Some(Obstacle::Size)),
            decision if decision.obstacle == Some(Obstacle::Size) => (self.older(), None),
            decision => return decision,
        };
        Decision {
            deletions,
            obstacle,
        }
    }

    /// Returns whether the newest backup has had its share of the age or of the size.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        let capacity = (self.bytes() + self.disk.free_bytes).saturating_sub(self.reserve());
        let share = capacity.min(self.limits.max_bytes) / u64::from(PARTS);
        let interval = MAX_INTERVAL.min(self.limits.retention / PARTS);
        self.backups.last().is_none_or(|newest| {
            // A snapshot that is much larger than the changes would only displace history.
            newest.changes_bytes > share.max(newest.snapshot_bytes / 2)
                || self.unix_time.abs_diff(newest.unix_time) >= interval.as_secs()
        })
    }

    /// Deletes the fewest older backups that make room; only the expired ones if no number of them does.
    fn make_room(&self, bytes: u64) -> Decision {
        let obstacle_after = |deletions| {
            if self.free_bytes_after(deletions) < self.reserve() + bytes {
                Some(Obstacle::Disk(self.reserve()))
            } else {
                let total = self.bytes() - self.oldest_bytes(deletions) + bytes;
                (total > self.limits.max_bytes).then_some(Obstacle::Size)
            }
        };
        let mut choices = self.expired()..=self.older();
        let enough = choices.find(|deletions| obstacle_after(*deletions).is_none());
        Decision {
            deletions: enough.unwrap_or(self.expired()),
            obstacle: obstacle_after(enough.unwrap_or(self.older())),
        }
    }

    /// Counts the backups whose successor covers the whole retention. So the last one before an outage is kept for that long
    /// after it.
    fn expired(&self) -> usize {
        let retention = self.limits.retention.as_secs();
        let is_old = |next: &&Usage| self.unix_time.saturating_sub(next.unix_time) >= retention;
        let old = self.backups.iter().skip(1).take_while(is_old).count();
        old.min(self.last_before_loss().unwrap_or(old))
    }

    /// Finds the last backup with a higher revision than the newest. The member may have lost its data after it.
    fn last_before_loss(&self) -> Option<usize> {
        let newest = self.backups.last()?.revision;
        self.backups
            .iter()
            .rposition(|backup| backup.revision > newest)
    }

    fn older(&self) -> usize {
        self.backups.len().saturating_sub(1)
    }

    fn oldest_bytes(&self, count: usize) -> u64 {
        self.backups[..count].iter().map(Usage::bytes).sum()
    }

    fn free_bytes_after(&self, deletions: usize) -> u64 {
        self.disk.free_bytes + self.oldest_bytes(deletions)
    }

    fn reserve(&self) -> u64 {
        (self.disk.bytes / 100 * RESERVE_PERCENT).clamp(MIN_RESERVE_BYTES, MAX_RESERVE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const HOUR: u64 = 3600;
    const FULL: Option<Obstacle> = Some(Obstacle::Disk(MIN_RESERVE_BYTES));

    /// Each backup has its age in hours, a snapshot of 10 MiB, and these MiB of changes. The limits are 40 hours and 400 MiB.
    fn situation(backups: &[(u64, u64)], free_mib: u64) -> Situation {
        let unix_time = 10_000 * HOUR;
        let usage = |(age, mib): &(u64, u64)| Usage {
            unix_time: unix_time - age * HOUR,
            revision: 1,
            snapshot_bytes: 10 * MIB,
            changes_bytes: mib * MIB,
        };
        Situation {
            limits: Limits {
                retention: Duration::from_secs(40 * HOUR),
                max_bytes: 400 * MIB,
            },
            backups: backups.iter().map(usage).collect(),
            disk: Disk {
                bytes: 2000 * MIB,
                free_bytes: free_mib * MIB,
                is_shared: true,
            },
            unix_time,
            is_newest_continued: true,
        }
    }

    fn outcome(decision: Decision) -> (usize, Option<Obstacle>) {
        (decision.deletions, decision.obstacle)
    }

    #[test]
    fn the_oldest_backups_give_way_to_the_age_the_size_and_the_disk() {
        let three = [(3, 90), (2, 90), (1, 90)];
        for (backups, free_mib, expected) in [
            (&[(60, 0), (41, 0), (39, 0)][..], 1000, (1, None)),
            (&[(900, 0), (0, 0)], 1000, (0, None)),
            (&[(900, 0)], 1000, (0, None)),
            (&[(3, 90), (2, 90), (1, 200)], 1000, (1, None)),
            (&[(2, 0), (1, 400)], 1000, (1, Some(Obstacle::Size))),
            (&three, 500, (1, None)),
            (&three, 100, (2, FULL)),
            (&three, 10, (3, FULL)),
            (&[], 10, (0, FULL)),
        ] {
            let decision = situation(backups, free_mib).make_room_for_changes();
            assert_eq!(outcome(decision), expected, "{backups:?}, {free_mib}");
        }
    }

    #[test]
    fn no_backup_is_deleted_in_vain_or_if_it_may_be_the_last_copy() {
        let mut full = situation(&[(3, 90), (2, 90), (1, 90)], 10);
        assert_eq!(outcome(full.make_room_for_snapshot(MIB)), (0, FULL));
        full.is_newest_continued = false;
        assert_eq!(outcome(full.make_room_for_changes()), (2, FULL));
        full.disk.is_shared = false;
        assert_eq!(outcome(full.make_room_for_changes()), (0, FULL));
    }

    #[test]
    fn the_last_backup_before_a_loss_of_data_does_not_expire() {
        let mut emptied = situation(&[(80, 0), (70, 0), (60, 0), (50, 0)], 1000);
        (emptied.backups[0].revision, emptied.backups[1].revision) = (800, 900);
        assert_eq!(outcome(emptied.make_room_for_changes()), (1, None));
    }

    #[test]
    fn a_snapshot_may_have_half_of_the_size_beside_any_newest_backup() {
        let situation = situation(&[(2, 0), (1, 380)], 1500);
        let room = |mib| outcome(situation.make_room_for_snapshot(mib * MIB));
        assert_eq!(room(10), (1, None));
        assert_eq!(room(200), (1, None));
        assert_eq!(room(201), (0, Some(Obstacle::Size)));
    }

    #[test]
    fn a_backup_ends_at_a_quarter_of_the_age_the_size_or_the_disk() {
        for (backups, free_mib, expected) in [
            (&[(9, 100)][..], 1000, false),
            (&[(10, 0)], 1000, true),
            (&[(0, 101)], 1000, true),
            (&[(0, 50)], 600, true),
            (&[], 1000, true),
        ] {
            let is_due = situation(backups, free_mib).is_snapshot_due();
            assert_eq!(is_due, expected, "{backups:?}, {free_mib}");
        }
    }
}
