//! Finds the backups that the member's data does not continue, because the member has lost data or
//! was restored. Such a backup may be the last good copy, so the retention spares it.
//!
//! Revisions show this only until the member has written past the end of the backup. So the
//! `pruner` records each result of this module as a [`Mark`], which is a file beside the backup.

use std::collections::BTreeMap;

use crate::layout::Name;
use crate::usage::{Mark, Usage};

/// No cluster writes this many revisions while a member is down. So a jump of this size shows that
/// a restore or recovery has raised the revision.
pub(crate) const MIN_RAISED_REVISIONS: i64 = 500_000_000;

/// The state of the member after it has applied all that is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberPosition {
    pub(crate) log_id: u32,
    pub(crate) revision: i64,
}

/// Returns the newest backup that ends at a higher revision than `revision`.
pub(crate) fn last_beyond(backups: &BTreeMap<Name, Usage>, revision: i64) -> Option<Name> {
    let (name, _) = backups
        .iter()
        .rfind(|(_, usage)| usage.revision > revision)?;
    Some(*name)
}

/// Compares the member with its backups, and returns the marks that are new or have changed. The
/// newest backup is `Replaced` if the member's revision has jumped far beyond it. The last backup
/// that ends beyond the member's revision is `Lost`.
pub(crate) fn find_changes(
    backups: &BTreeMap<Name, Usage>,
    member: MemberPosition,
) -> BTreeMap<Name, Mark> {
    let mut marks = BTreeMap::new();

    if let Some((newest, usage)) = backups.last_key_value()
        && usage.mark.is_none()
        && member.revision - usage.revision >= MIN_RAISED_REVISIONS
    {
        marks.insert(*newest, Mark::Replaced);
    }

    if let Some(name) = last_beyond(backups, member.revision) {
        marks.insert(name, Mark::Lost);
    }

    marks.retain(|name, mark| backups[name].mark != Some(*mark));
    marks
}

/// Returns the newest backup if the member continues it: the backup has no mark, was taken with the
/// member's current log, and does not end beyond the member's revision.
pub(crate) fn find_continued(
    backups: &BTreeMap<Name, Usage>,
    member: MemberPosition,
) -> Option<Name> {
    let (name, usage) = backups.last_key_value()?;
    let is_continued =
        name.log_id == member.log_id && usage.mark.is_none() && usage.revision <= member.revision;
    if !is_continued {
        return None;
    }
    Some(*name)
}

/// Compares the backups with each other. Returns the mark `Lost` for each unmarked backup whose
/// successor has another log ID and begins at a revision below that backup's end. Earlier releases
/// did not mark such backups.
pub(crate) fn find_unmarked_losses(
    backups: &BTreeMap<Name, Usage>,
    read_snapshot_revision: impl Fn(Name) -> Option<i64>,
) -> BTreeMap<Name, Mark> {
    let mut marks = BTreeMap::new();
    let successors = backups.iter().skip(1);
    for ((name, usage), (successor, successor_usage)) in backups.iter().zip(successors) {
        if name.log_id == successor.log_id {
            continue;
        }

        // If the snapshot is damaged, the end of its changes can still show a loss.
        let snapshot = read_snapshot_revision(*successor);
        let has_gone_back = snapshot.unwrap_or(successor_usage.revision) < usage.revision;
        if has_gone_back && usage.mark.is_none() {
            marks.insert(*name, Mark::Lost);
        }
    }
    marks
}

#[cfg(test)]
mod tests {
    use super::Mark::{Lost, Replaced};
    use super::*;
    use crate::retention::tests::name;

    const RAISED: i64 = 1_000_000_900;

    /// Each backup has its log, its last revision, and its mark. Numbers begin at 1.
    fn backups(list: &[(u32, i64, Option<Mark>)]) -> BTreeMap<Name, Usage> {
        let mut backups = BTreeMap::new();
        for (number, &(log_id, revision, mark)) in (1..).zip(list) {
            let usage = Usage {
                revision,
                mark,
                ..Usage::default()
            };
            backups.insert(name(number, 0, log_id), usage);
        }
        backups
    }

    fn member(log_id: u32, revision: i64) -> MemberPosition {
        MemberPosition { log_id, revision }
    }

    fn changes(backups: &BTreeMap<Name, Usage>, member: MemberPosition) -> Vec<(u64, Mark)> {
        let marks = find_changes(backups, member).into_iter();
        marks.map(|(name, mark)| (name.number, mark)).collect()
    }

    #[test]
    fn a_restart_or_a_repair_marks_nothing() {
        let backups = backups(&[(1, 510, None), (1, 900, None)]);
        assert_eq!(changes(&backups, member(1, 900)), []);
        assert_eq!(changes(&backups, member(1, 5000)), []);
        assert_eq!(changes(&backups, member(2, 950)), []);
    }

    #[test]
    fn an_emptied_or_rolled_back_member_has_lost_its_last_backup() {
        let backups = backups(&[(1, 510, None), (1, 900, None)]);
        assert_eq!(changes(&backups, member(2, 1)), [(2, Lost)]);
        assert_eq!(changes(&backups, member(1, 899)), [(2, Lost)]);
    }

    #[test]
    fn a_loss_stays_although_the_member_writes_past_it() {
        let alone = backups(&[(1, 900, Some(Lost))]);
        assert_eq!(changes(&alone, member(2, 5000)), []);
        let followed = backups(&[(1, 900, Some(Lost)), (2, 5000, None)]);
        assert_eq!(changes(&followed, member(2, 5000)), []);
    }

    /// `snapshots` has the revision of each backup's snapshot, unless that is damaged.
    fn losses(backups: &BTreeMap<Name, Usage>, snapshots: &[Option<i64>]) -> Vec<(u64, Mark)> {
        let read = |name: Name| snapshots[usize::try_from(name.number).unwrap() - 1];
        let marks = find_unmarked_losses(backups, read).into_iter();
        marks.map(|(name, mark)| (name.number, mark)).collect()
    }

    #[test]
    fn a_loss_without_a_mark_shows_in_the_next_snapshot() {
        let unmarked = backups(&[(1, 900, None), (2, 3000, None), (2, 5000, None)]);
        assert_eq!(losses(&unmarked, &[None, Some(899), None]), [(1, Lost)]);
        assert_eq!(losses(&unmarked, &[None, Some(900), None]), []);
    }

    #[test]
    fn each_loss_without_a_mark_is_found_although_later_revisions_are_higher() {
        let unmarked = backups(&[(1, 900, None), (2, 5, None), (3, 3, None), (4, 950, None)]);
        let find = |last| losses(&unmarked, &[Some(1), None, Some(1), Some(last)]);
        assert_eq!(find(1), [(1, Lost), (2, Lost), (3, Lost)]);
        assert_eq!(find(900), [(1, Lost), (2, Lost)]);
    }

    #[test]
    fn a_restore_or_recovery_replaces_the_last_backup() {
        let backups = backups(&[(1, 900, None)]);
        for log_id in [1, 2] {
            assert_eq!(changes(&backups, member(log_id, RAISED)), [(1, Replaced)]);
        }
    }

    #[test]
    fn neither_a_repair_nor_a_restore_ends_a_loss() {
        let followed = backups(&[(1, 900, Some(Lost)), (2, 5, None)]);
        assert_eq!(changes(&followed, member(3, 950)), []);
        assert_eq!(changes(&followed, member(3, RAISED)), [(2, Replaced)]);

        let alone = backups(&[(1, 900, Some(Lost))]);
        assert_eq!(changes(&alone, member(2, RAISED)), []);
    }

    #[test]
    fn only_the_same_log_without_a_loss_continues_a_backup() {
        let unmarked = backups(&[(1, 900, None)]);
        assert!(find_continued(&unmarked, member(1, 900)).is_some());
        assert_eq!(find_continued(&unmarked, member(1, 899)), None);
        assert_eq!(find_continued(&unmarked, member(2, 900)), None);
        let lost = backups(&[(1, 900, Some(Lost))]);
        assert_eq!(find_continued(&lost, member(1, 950)), None);
    }
}
