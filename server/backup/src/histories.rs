//! Decides which backups of a directory continue each other, and so form one history. The `catalog`
//! calls it before a restore, with what it has read from the files. This module does no I/O.
//!
//! The names of the backups are not enough for this. A copy of a directory can have the backups of
//! several disks, each numbered from 1. It can also have those of a machine before and after the
//! machine was reset to a disk image. So a backup continues another one only if neither the
//! revision nor the time went back between them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use metastore_change_archive::PRECISION_MS;

use crate::layout::Name;

/// One branch of one backup, which is what that backup has of one history.
/// Times are Unix time in milliseconds.
#[derive(Debug, Clone)]
pub(crate) struct BranchSummary {
    /// The name of the backup, or `None` if another program has named it.
    pub(crate) name: Option<Name>,
    /// Whether this branch has split from an earlier branch of the same backup.
    pub(crate) is_fork: bool,
    /// Whether the member has marked the backup as lost, because its own data did not continue the
    /// backup.
    pub(crate) is_lost: bool,
    /// The revision of the snapshot.
    pub(crate) snapshot: i64,
    pub(crate) last_revision: i64,
    /// The time at which the last change was received.
    pub(crate) changed_ms: i64,
    /// The time at which the last observation began. It is 0 in the files of earlier versions.
    pub(crate) observed_since_ms: i64,
    /// The last time in the branch's last file.
    pub(crate) end_ms: i64,
    /// The confirmed times.
    pub(crate) times: Vec<RangeInclusive<i64>>,
}

impl BranchSummary {
    fn log_id(&self) -> Option<u32> {
        self.name.map(|name| name.log_id)
    }

    /// Returns the time at which the backup began. That is the time in its name, which was read
    /// before the snapshot was taken. For a backup that another program has named, it is the first
    /// confirmed time.
    fn begin_ms(&self) -> i64 {
        match self.name {
            Some(name) => i64::try_from(name.unix_time).map_or(0, |s| s.saturating_mul(1000)),
            None => self.times.first().map_or(0, |times| *times.start()),
        }
    }

    /// Returns whether the member has given this backup up, and has later continued the earlier
    /// backup `previous` instead. That happens only if its machine was reset to an image.
    fn is_abandoned_for(&self, previous: &Self) -> bool {
        // That requires that the last observation of `previous` began after all times of this
        // backup. If the clock has stepped back, the end of this backup is not its highest time.
        let begin_ms = self.begin_ms();
        let ends = self.times.iter().map(|own| *own.end());
        let highest_ms = ends.fold(self.end_ms.max(begin_ms), i64::max);
        if previous.observed_since_ms <= highest_ms {
            return false;
        }
        // `previous` has also gone on to changes beyond this backup's snapshot, so it is the one
        // that the member has continued.
        if previous.last_revision > self.snapshot {
            return true;
        }

        // `previous` has no change beyond this snapshot, so the machine may have been idle since
        // its reset. But a clock that was ahead during `previous` looks the same. That is ruled out
        // if `previous` has confirmed the time at which this backup began.
        let has_seen_begin = previous.times.iter().any(|times| {
            *times.start() <= begin_ms.saturating_add(PRECISION_MS)
                && *times.end() >= begin_ms.saturating_sub(PRECISION_MS)
        });
        has_seen_begin && self.last_revision > previous.last_revision
    }

    /// Returns whether this branch follows `previous` in the same history.
    fn continues(&self, previous: &Self) -> bool {
        // Nothing that begins after a lost backup continues it. Revisions cannot show whether the
        // member has got the lost changes back.
        let follows_loss = previous.is_lost && previous.end_ms < self.begin_ms();
        let is_same_log = self.log_id() == previous.log_id();
        if follows_loss || (is_same_log && self.is_abandoned_for(previous)) {
            return false;
        }

        let is_next = match (previous.name, self.name) {
            (Some(previous), Some(own)) => own.number.checked_sub(previous.number) == Some(1),
            _ => false,
        };

        // The revision must not go back. `previous` may only reach beyond this snapshot if the two
        // backups were written at the same time: a member archives into both until the newer one is
        // complete. `is_handed_over` accepts three signs of that:
        // - `previous` has received a change after this backup began.
        // - This backup has confirmed the time at which `previous` ends.
        // - This backup has the next number, and the clock has stepped back since it began.
        let begin_ms = self.begin_ms();
        let has_stepped_back = self.times.iter().any(|own| *own.start() < begin_ms);
        let is_handed_over = previous.changed_ms >= begin_ms
            || self.times.iter().any(|own| own.contains(&previous.end_ms))
            || (is_next && has_stepped_back);
        if previous.last_revision > self.snapshot && !(is_same_log && is_handed_over) {
            return false;
        }

        // The time must not go back either, unless a step of the clock explains it.
        if self.end_ms >= previous.end_ms {
            return true;
        }

        // This backup ends before `previous`. Consecutive numbers show that only the clock has
        // stepped, but only as long as the member keeps its disk, because each disk has its own
        // numbers. So a backup of another log that lies entirely before `previous` is taken for one
        // of an earlier disk, and does not continue it.
        is_next && (is_same_log || self.end_ms.max(begin_ms) >= previous.begin_ms())
    }
}

/// The branches of one history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Chain {
    /// The positions of the branches, in the order in which they continue each other. There is at
    /// least one.
    pub(crate) branches: Vec<usize>,
    /// Whether a restored or repaired member has later continued another history, beyond the last
    /// revision of this one.
    pub(crate) is_superseded: bool,
}

impl Chain {
    fn last<'s>(&self, branches: &'s [BranchSummary]) -> &'s BranchSummary {
        &branches[self.branches[self.branches.len() - 1]]
    }
}

/// Returns the histories in the order in which they end. `branches` must be in the order of the
/// backups' names.
pub(crate) fn find_chains(branches: &[BranchSummary]) -> Vec<Chain> {
    let mut chains: Vec<Chain> = Vec::new();
    for position in sort_by_revision(branches) {
        let branch = &branches[position];

        // Of the chains that the branch can continue, it joins the one that ends closest to its
        // beginning. A fork continues no chain, and so always begins a history of its own.
        let mut continued = Vec::from_iter(chains.iter_mut());
        continued.retain(|chain| !branch.is_fork && branch.continues(chain.last(branches)));
        continued.sort_by_key(|chain| chain.last(branches).end_ms.abs_diff(branch.begin_ms()));

        let Some((closest, others)) = continued.split_first_mut() else {
            chains.push(Chain {
                branches: vec![position],
                is_superseded: false,
            });
            continue;
        };

        // A new log ID shows a restore or a repair, which has ended the other chains that this
        // branch could have continued.
        if closest.last(branches).log_id() != branch.log_id() {
            for other in others {
                other.is_superseded = true;
            }
        }
        closest.branches.push(position);
        closest.is_superseded = false;
    }

    chains.sort_by_key(|chain| chain.last(branches).end_ms);
    chains
}

/// Returns the positions of the branches, in an order in which each follows those that it can
/// continue. They are sorted by the revision of their snapshot, and then by the time at which the
/// last backup of their log ends.
fn sort_by_revision(branches: &[BranchSummary]) -> Vec<usize> {
    let mut log_ends = BTreeMap::new();
    for branch in branches {
        let end_ms = log_ends.entry(branch.log_id()).or_insert(branch.end_ms);
        *end_ms = branch.end_ms.max(*end_ms);
    }

    let mut positions = Vec::from_iter(0..branches.len());
    positions.sort_by_key(|position| {
        let branch = &branches[*position];
        (branch.snapshot, log_ends[&branch.log_id()])
    });
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a backup whose last change is at its end. The times are in seconds.
    fn backup(
        log_id: u32,
        number: u64,
        revisions: RangeInclusive<i64>,
        times: RangeInclusive<i64>,
    ) -> BranchSummary {
        let end_ms = times.end() * 1000;
        BranchSummary {
            name: Some(Name {
                number,
                unix_time: times.start().unsigned_abs(),
                log_id,
            }),
            is_fork: false,
            is_lost: false,
            snapshot: *revisions.start(),
            last_revision: *revisions.end(),
            changed_ms: end_ms,
            observed_since_ms: times.start() * 1000,
            end_ms,
            times: vec![times.start() * 1000..=end_ms],
        }
    }

    fn histories(branches: &[BranchSummary]) -> Vec<Vec<usize>> {
        let chains = find_chains(branches).into_iter();
        chains.map(|chain| chain.branches).collect()
    }

    #[test]
    fn a_member_keeps_its_history_through_snapshots_restores_and_steps_of_the_clock() {
        let branches = [
            backup(1, 1, 1..=12, 100..=205),
            // The member crashes before this has as many changes as its predecessor.
            backup(1, 2, 10..=11, 200..=201),
            // The clock is ahead, and is corrected while the member is down.
            backup(1, 3, 20..=30, 9000..=9100),
            backup(1, 4, 40..=52, 400..=500),
            // It is ahead while a snapshot begins, and again before a restore.
            BranchSummary {
                times: vec![501_000..=550_000, 9_000_000..=9_001_000],
                ..backup(1, 5, 50..=60, 8000..=9001)
            },
            backup(1, 6, 60..=70, 560..=9500),
            backup(2, 7, 1_000_000_070..=1_000_000_080, 600..=700),
        ];
        assert_eq!(histories(&branches), [[0, 1, 2, 3, 4, 5, 6]]);
    }

    #[test]
    fn a_repaired_member_with_a_new_disk_continues_the_history() {
        for newest in [20, 30] {
            let branches = [
                backup(2, 1, 20..=newest, 400..=500),
                backup(1, 8, 1..=20, 100..=205),
                backup(1, 9, 20..=20, 200..=300),
            ];
            assert_eq!(histories(&branches), [[1, 2, 0]]);
        }
    }

    #[test]
    fn a_member_that_begins_empty_has_another_history() {
        // The revision and the number grow from the new backup to the old one, but not the time.
        let new_disk = [
            backup(2, 1, 1..=5, 400..=500),
            backup(1, 2, 20..=40, 100..=200),
        ];
        assert_eq!(histories(&new_disk), [[1], [0]]);

        let overtaken = [
            backup(1, 1, 1..=40, 100..=200),
            backup(2, 2, 1..=60, 300..=405),
            backup(2, 3, 60..=70, 400..=500),
        ];
        let chains = find_chains(&overtaken);
        assert_eq!(histories(&overtaken), [vec![0], vec![1, 2]]);
        assert!(!chains[0].is_superseded);
    }

    #[test]
    fn a_restore_after_a_loss_ends_all_earlier_histories() {
        let branches = [
            backup(1, 1, 1..=40, 100..=200),
            backup(2, 2, 1..=1, 300..=400),
            backup(3, 3, 1_000_000_040..=1_000_000_040, 500..=600),
        ];
        let chains = find_chains(&branches);
        let superseded = Vec::from_iter(chains.iter().map(|chain| chain.is_superseded));
        assert_eq!(superseded, [true, false]);
        assert_eq!(chains[1].branches.last(), Some(&2));
    }

    #[test]
    fn a_machine_from_an_image_abandons_the_backup_that_began_after_the_image() {
        for revision in [11, 14, 31] {
            let resumed = BranchSummary {
                observed_since_ms: 400_000,
                times: vec![100_000..=201_000, 400_000..=500_000],
                ..backup(1, 1, 1..=revision, 100..=500)
            };
            let branches = [resumed, backup(1, 2, 11..=16, 200..=300)];
            assert_eq!(histories(&branches), [[1], [0]], "{revision}");
        }
    }

    #[test]
    fn a_clock_that_was_ahead_at_the_end_of_a_backup_abandons_nothing() {
        let ahead = BranchSummary {
            observed_since_ms: 9_000_000,
            times: vec![100_000..=200_000, 9_000_000..=9_001_000],
            ..backup(1, 1, 1..=12, 100..=9001)
        };
        let after_restart = backup(1, 2, 12..=20, 250..=300);
        assert_eq!(histories(&[ahead.clone(), after_restart]), [[0, 1]]);

        let during_handover = BranchSummary {
            times: vec![199_000..=200_000, 9_000_000..=9_002_000, 203_000..=300_000],
            ..backup(1, 2, 11..=20, 199..=300)
        };
        assert_eq!(histories(&[ahead, during_handover]), [[0, 1]]);
    }

    #[test]
    fn a_member_that_has_written_past_a_lost_backup_has_another_history() {
        let lost = BranchSummary {
            is_lost: true,
            ..backup(1, 1, 1..=29, 100..=200)
        };
        let with = |next| histories(&[lost.clone(), next]);
        assert_eq!(with(backup(1, 2, 44..=50, 300..=400)), [[0], [1]]);

        // The first backups of an empty store have expired.
        assert_eq!(with(backup(2, 7, 44..=50, 300..=400)), [[0], [1]]);

        // Its member has continued it after all.
        assert_eq!(with(backup(1, 2, 29..=50, 199..=400)), [[0, 1]]);
    }

    #[test]
    fn the_backups_of_a_machine_from_an_image_follow_their_own_fork() {
        for revision in [11, 25, 90] {
            let fork = BranchSummary {
                is_fork: true,
                times: vec![600_000..=705_000],
                ..backup(1, 5, 1..=revision, 100..=705)
            };
            let branches = [
                backup(1, 5, 1..=20, 100..=205),
                fork,
                backup(1, 6, 20..=30, 200..=305),
                backup(1, 6, revision..=100, 700..=800),
                backup(1, 7, 30..=40, 300..=400),
            ];
            assert_eq!(histories(&branches), [vec![0, 2, 4], vec![1, 3]]);
        }
    }
}
