//! Decides which backups are deleted, and when the next backup begins. The `pruner` describes the
//! directory as a [`Situation`], and carries out the [`Decision`]. This module does no I/O.
//!
//! There are three limits: the age of the backups, their total size, and the reserve, which is the
//! disk space that they leave free. Neither a held backup nor one that may be the last good copy of
//! some data is deleted for disk space. No backup is deleted for disk space if that would not help.
//!
//! `ages`, `free_space` and `marks` turn what the process observes over time into the facts of a
//! situation.

pub(crate) mod ages;
pub(crate) mod fallbacks;
pub(crate) mod free_space;
pub(crate) mod marks;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use crate::layout::Name;
use crate::usage::Usage;

/// The maximum time between two snapshots.
const MAX_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A backup can only be deleted as a whole. So the limits of age and size are divided into this
/// many parts, and the next backup begins when the newest one has used up one part.
const PARTS: u32 = 4;
/// The share of the disk that stays free by default. The kubelet evicts pods below 15 %.
const DEFAULT_RESERVE_PERCENT: u64 = 16;
const MIN_DEFAULT_RESERVE_BYTES: u64 = 512 << 20;
/// During a recent shortage, changes may use this much of the reserve. The member's own log and
/// tables cause such shortages all the time, and each pause of the archiver would leave a gap.
const MAX_OVERDRAFT_BYTES: u64 = 192 << 20;
/// An overdraft leaves at least this share of the disk free, which is just above the share at which
/// the kubelet evicts pods.
const MIN_OVERDRAWN_PERMILLE: u64 = 155;
/// Deletions aim at a headroom above the reserve, so that archiving does not have to pause. The
/// headroom is the size of the backups divided by this number.
const HEADROOM_PARTS: u64 = 8;
/// With less free space than this, a member is about to reject writes.
const CRITICAL_FREE_BYTES: u64 = 256 << 20;
/// With less free space than this, a member rejects writes.
const MIN_WRITABLE_BYTES: u64 = 64 << 20;
/// Freeing less space than this makes no difference to a member that is about to reject writes.
const MIN_HELPFUL_BYTES: u64 = 16 << 20;
/// The minimum reserve on a disk that the member uses too. The backups themselves must not take
/// that disk to the critical level.
const MIN_SHARED_RESERVE_BYTES: u64 = CRITICAL_FREE_BYTES + (64 << 20);

/// The limits within which the backups are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// How far back the state can be restored.
    pub retention: Duration,
    /// The maximum total size of the backups.
    pub max_bytes: u64,
    /// The disk space that the backups leave free. By default it depends on the size of the disk.
    pub reserve_bytes: Option<u64>,
}

/// The file system that has the backups.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Disk {
    pub(crate) bytes: u64,
    pub(crate) free_bytes: u64,
    /// Whether the member's data or log is on this file system, too.
    pub(crate) is_shared: bool,
}

impl Disk {
    /// Returns the number of bytes that the backups must leave free.
    pub(crate) fn reserve(&self, limits: &Limits) -> u64 {
        let share = self.bytes / 100 * DEFAULT_RESERVE_PERCENT;
        match limits.reserve_bytes {
            None => share.max(MIN_DEFAULT_RESERVE_BYTES),
            Some(bytes) if self.is_shared => bytes.max(MIN_SHARED_RESERVE_BYTES),
            Some(bytes) => bytes,
        }
    }
}

/// Returns how far above the reserve backups of this size begin to make room.
pub(crate) fn headroom(backup_bytes: u64) -> u64 {
    backup_bytes / HEADROOM_PARTS
}

/// Why a backup may be the last good copy of some data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LastCopy {
    /// The store reports damage, and no newer backup is intact.
    Damage,
    /// The store has lost changes that this backup has.
    Lost,
    /// A later backup is a last copy, and is damaged.
    Fallback,
    /// A restore has replaced the store's data since this backup. The limits of age and size still
    /// apply to it.
    Replaced,
    /// This is the newest backup, and the store's data is not known to continue it.
    Unconfirmed,
}

/// A backup, with all facts that decide whether it stays.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) name: Name,
    pub(crate) usage: Usage,
    /// A lower bound for the time since the backup began.
    pub(crate) age: Duration,
    pub(crate) last_copy: Option<LastCopy>,
    /// Whether a command is reading the backup.
    pub(crate) is_held: bool,
}

impl Candidate {
    fn is_subject_to_age_and_size(&self) -> bool {
        matches!(self.last_copy, None | Some(LastCopy::Replaced))
    }
}

/// The limit that keeps a snapshot or further changes from being written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SpaceLimit {
    #[error("the backups need more space than --backup-max-bytes allows")]
    Size,
    /// The disk has no free space beyond the reserve. The value is the size of the reserve in
    /// bytes.
    #[error(
        "backups leave {} MiB of their disk free, and it has no more space; free some, or lower \
         --backup-reserve-bytes",
        .0 >> 20
    )]
    Disk(u64),
}

/// Why a backup stays beyond a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exception {
    Held,
    LastCopy(LastCopy),
}

/// A backup that stays beyond a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Spared {
    pub(crate) name: Name,
    pub(crate) exception: Exception,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decision {
    /// The backups to delete, oldest first.
    pub(crate) deletions: Vec<Name>,
    /// Why nothing may be written even after these deletions.
    pub(crate) reached_limit: Option<SpaceLimit>,
    /// The backups that stay although they exceed a limit. The administrator is told about them.
    pub(crate) spared: Vec<Spared>,
}

/// All facts on which a decision is based.
pub(crate) struct Situation {
    pub(crate) limits: Limits,
    /// The complete backups, oldest first.
    pub(crate) backups: Vec<Candidate>,
    pub(crate) disk: Disk,
    /// The space that would be free without what other files have taken only recently. It is close
    /// to `u64::MAX` during the first minutes of a shortage that existed when the directory was
    /// opened.
    pub(crate) lasting_free_bytes: u64,
    pub(crate) unix_time: u64,
}

/// The backups that are to be deleted. A selected backup that is held stays for now, and no other
/// backup is deleted in its place.
type Selection = BTreeSet<Name>;

impl Situation {
    pub(crate) fn bytes(&self) -> u64 {
        total_bytes(self.backups.iter())
    }

    /// Decides how to keep the limits while changes are archived.
    pub(crate) fn make_room_for_changes(&self) -> Decision {
        let mut selection = self.select_expired();
        self.select_for_size(&mut selection, 0);
        self.select_for_reserve(&mut selection, 0, headroom(self.bytes()));
        self.select_for_writes(&mut selection);

        // If the newest backup is to be deleted, the decision reports a full disk. That makes the
        // writer end the archiver of this backup before the deletion.
        let newest = self.backups.last();
        let deletes_newest = newest.is_some_and(|newest| selection.contains(&newest.name));
        let has_space =
            self.free_bytes_after(&selection) >= self.reserve() || self.can_overdraw(&selection);
        let reached_limit = if deletes_newest || !has_space {
            Some(SpaceLimit::Disk(self.reserve()))
        } else if self.counted_bytes_after(&selection) > self.limits.max_bytes {
            Some(SpaceLimit::Size)
        } else {
            None
        };

        self.decide(&selection, reached_limit)
    }

    /// Decides how to make room for a snapshot of this size. The newest backup stays until the
    /// snapshot is complete, even if both together exceed the limit of size. If the snapshot cannot
    /// be written, because it is larger than half that limit or the disk has no room for it, only
    /// expired backups are deleted.
    pub(crate) fn make_room_for_snapshot(&self, bytes: u64) -> Decision {
        let expired = self.select_expired();
        if bytes > self.limits.max_bytes / 2 {
            return self.decide(&expired, Some(SpaceLimit::Size));
        }

        let mut selection = expired.clone();
        self.select_for_size(&mut selection, bytes);
        self.select_for_reserve(&mut selection, bytes, bytes);
        if self.free_bytes_after(&selection) < self.reserve().saturating_add(bytes) {
            return self.decide(&expired, Some(SpaceLimit::Disk(self.reserve())));
        }
        self.decide(&selection, None)
    }

    /// Returns whether the next backup should begin, because the newest one has used up its part of
    /// the limit of age or of size.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        let Some(newest) = self.backups.last() else {
            return true;
        };

        // `capacity` is the disk space that all backups together may take. `share` is the size that
        // one backup may reach, and `interval` the age.
        let space = self.lasting_free_bytes.saturating_add(self.bytes());
        let capacity = space.saturating_sub(self.reserve());
        let share = capacity.min(self.limits.max_bytes) / u64::from(PARTS);
        let interval = MAX_INTERVAL.min(self.limits.retention / PARTS);

        // The changes must also reach half the size of their snapshot. A new snapshot that is much
        // larger than the changes would only displace older backups.
        newest.usage.changes_bytes > share.max(newest.usage.snapshot_bytes / 2)
            // The distance counts in both directions, so a backup is also due if the clock has gone
            // back by an interval.
            || self.unix_time.abs_diff(newest.name.unix_time) >= interval.as_secs()
    }

    /// Returns the backups that have expired. A backup expires not by its own age, but when its
    /// successor is old enough to cover the whole retention period. So the last backup before an
    /// outage is kept for that period after the outage.
    fn expired(&self) -> impl Iterator<Item = &Candidate> {
        let pairs = self.backups.windows(2);
        let old = pairs.filter(|pair| pair[1].age >= self.limits.retention);
        old.map(|pair| &pair[0])
    }

    fn select_expired(&self) -> Selection {
        self.expired()
            .filter(|backup| backup.is_subject_to_age_and_size())
            .map(|backup| backup.name)
            .collect()
    }

    /// Selects the oldest backups until the remaining ones and `added_bytes` fit into the limit of
    /// size. It never selects the newest backup.
    fn select_for_size(&self, selection: &mut Selection, added_bytes: u64) {
        for backup in self.older() {
            if self.counted_bytes_after(selection) + added_bytes <= self.limits.max_bytes {
                return;
            }
            if backup.is_subject_to_age_and_size() {
                selection.insert(backup.name);
            }
        }
    }

    /// Selects older backups to keep the reserve free after `added_bytes` are written. It selects
    /// none during a recent shortage, none if the lasting free space exceeds the reserve by at
    /// least `wanted_bytes`, and none if even all available backups would not free enough.
    fn select_for_reserve(&self, selection: &mut Selection, added_bytes: u64, wanted_bytes: u64) {
        let reserve = self.reserve();
        if self.is_recent_shortage() {
            return;
        }

        let selected_bytes = total_bytes(self.selected(selection));
        let lasting_free_bytes = self.lasting_free_bytes.saturating_add(selected_bytes);
        if lasting_free_bytes >= reserve.saturating_add(wanted_bytes) {
            return;
        }

        let available = self.available_for_reserve(selection);
        let free_bytes = self.disk.free_bytes + selected_bytes;
        let reachable_bytes = free_bytes + total_bytes(available.iter().copied());
        let needed_bytes = reserve.saturating_add(added_bytes);
        let ample_bytes = needed_bytes.saturating_add(headroom(self.bytes()));

        // Free the headroom too if that is possible, and otherwise only what is needed.
        if reachable_bytes >= ample_bytes {
            select_oldest(
                selection,
                &available,
                ample_bytes.saturating_sub(free_bytes),
            );
        } else if reachable_bytes >= needed_bytes {
            select_oldest(
                selection,
                &available,
                needed_bytes.saturating_sub(free_bytes),
            );
        }
    }

    /// Returns whether changes may be archived although the free space is below the reserve. That
    /// is allowed during a recent shortage which deleting older backups could end. Those backups
    /// stay until it is clear that the shortage lasts.
    fn can_overdraw(&self, selection: &Selection) -> bool {
        let floor_bytes = self
            .reserve()
            .saturating_sub(MAX_OVERDRAFT_BYTES)
            .max(self.disk.bytes / 1000 * MIN_OVERDRAWN_PERMILLE)
            .max(MIN_SHARED_RESERVE_BYTES);

        let free_bytes = self.free_bytes_after(selection);
        let available_bytes = total_bytes(self.available_for_reserve(selection).into_iter());
        self.is_recent_shortage()
            && free_bytes >= floor_bytes
            && free_bytes + available_bytes >= self.reserve()
    }

    /// Returns whether the free space is below the reserve only because of what other files have
    /// taken recently.
    fn is_recent_shortage(&self) -> bool {
        self.disk.free_bytes < self.reserve() && self.lasting_free_bytes >= self.reserve()
    }

    /// Returns the backups that may still be selected to keep the reserve free, oldest first.
    fn available_for_reserve(&self, selection: &Selection) -> Vec<&Candidate> {
        self.older()
            .iter()
            .filter(|backup| backup.last_copy.is_none() && !selection.contains(&backup.name))
            .collect()
    }

    /// Selects backups, even the newest one, if the member is about to reject writes for lack of
    /// disk space and deleting them helps.
    fn select_for_writes(&self, selection: &mut Selection) {
        let free_bytes = self.free_bytes_after(selection);
        if !self.are_writes_in_danger(free_bytes) {
            return;
        }

        let available: Vec<&Candidate> = self
            .backups
            .iter()
            .filter(|backup| backup.last_copy.is_none() && !backup.is_held)
            .filter(|backup| !selection.contains(&backup.name))
            .collect();
        let available_bytes = total_bytes(available.iter().copied());
        let is_helpful = available_bytes >= MIN_HELPFUL_BYTES
            && free_bytes + available_bytes >= MIN_WRITABLE_BYTES;
        if is_helpful {
            select_oldest(selection, &available, CRITICAL_FREE_BYTES - free_bytes);
        }
    }

    /// Turns a selection into a decision, which deletes no held backup.
    fn decide(&self, selection: &Selection, reached_limit: Option<SpaceLimit>) -> Decision {
        let deleted = self.selected(selection).filter(|backup| !backup.is_held);
        let spare = |backup: &Candidate| {
            let exception = self.find_exception(backup, selection, reached_limit)?;
            let name = backup.name;
            Some(Spared { name, exception })
        };
        Decision {
            deletions: deleted.map(|backup| backup.name).collect(),
            reached_limit,
            spared: self.backups.iter().filter_map(spare).collect(),
        }
    }

    /// Returns why a backup stays, if it exceeds a limit or takes space that is needed.
    fn find_exception(
        &self,
        backup: &Candidate,
        selection: &Selection,
        reached_limit: Option<SpaceLimit>,
    ) -> Option<Exception> {
        if selection.contains(&backup.name) {
            if backup.is_held {
                return Some(Exception::Held);
            }
            return None;
        }

        let lacks_space = matches!(reached_limit, Some(SpaceLimit::Disk(_)))
            || self.free_bytes_after(selection) < self.reserve();
        let last_copy = match backup.last_copy {
            Some(last_copy) => last_copy,
            None if backup.is_held && lacks_space => return Some(Exception::Held),
            None => return None,
        };

        // A last copy is reported only if it would be deleted were it an ordinary backup:
        // - An unconfirmed one is the newest backup, which is deleted only for the member's writes.
        // - A replaced one is spared only from deletions for disk space.
        // - The others are spared from all three limits.
        let is_in_the_way = match last_copy {
            LastCopy::Unconfirmed => self.are_writes_in_danger(self.free_bytes_after(selection)),
            LastCopy::Replaced => lacks_space,
            LastCopy::Damage | LastCopy::Lost | LastCopy::Fallback => {
                let remaining_bytes = self.bytes() - total_bytes(self.selected(selection));
                lacks_space
                    || remaining_bytes > self.limits.max_bytes
                    || self.expired().any(|expired| expired.name == backup.name)
            }
        };
        if !is_in_the_way {
            return None;
        }
        Some(Exception::LastCopy(last_copy))
    }

    /// Returns whether the member is about to reject writes if the disk of the backups has this
    /// much free space.
    fn are_writes_in_danger(&self, free_bytes: u64) -> bool {
        self.disk.is_shared && free_bytes < CRITICAL_FREE_BYTES
    }

    /// Returns all backups except the newest.
    fn older(&self) -> &[Candidate] {
        self.backups.split_last().map_or(&[], |(_, older)| older)
    }

    fn selected(&self, selection: &Selection) -> impl Iterator<Item = &Candidate> {
        let backups = self.backups.iter();
        backups.filter(|backup| selection.contains(&backup.name))
    }

    /// Returns the size that is compared with the limit once the selected backups are deleted.
    /// Older backups to which that limit does not apply are not counted, because one of them could
    /// otherwise prevent all further backups.
    fn counted_bytes_after(&self, selection: &Selection) -> u64 {
        let older = self.older().iter();
        let older = older.filter(|backup| backup.is_subject_to_age_and_size());
        let counted = older.chain(self.backups.last());
        total_bytes(counted.filter(|backup| !selection.contains(&backup.name)))
    }

    /// Returns the free space once the selected backups that are not held are deleted.
    fn free_bytes_after(&self, selection: &Selection) -> u64 {
        let deleted = self.selected(selection).filter(|backup| !backup.is_held);
        self.disk.free_bytes + total_bytes(deleted)
    }

    pub(crate) fn reserve(&self) -> u64 {
        self.disk.reserve(&self.limits)
    }
}

fn total_bytes<'c>(backups: impl Iterator<Item = &'c Candidate>) -> u64 {
    backups.map(|backup| backup.usage.bytes()).sum()
}

/// Selects the oldest of the `available` backups until they have `bytes` together. Selects all of
/// them if they have less.
fn select_oldest(selection: &mut Selection, available: &[&Candidate], bytes: u64) {
    let mut selected_bytes = 0;
    for backup in available {
        if selected_bytes >= bytes {
            return;
        }
        selection.insert(backup.name);
        selected_bytes += backup.usage.bytes();
    }
}
