//! Finds the backups that the member's data does not continue.
//!
//! Revisions show that only until the member has written past them, so such a backup gets a mark.

use std::collections::BTreeMap;

use super::Usage;
use crate::layout::Name;

/// No cluster writes so many revisions while a member is down, so a recovery has raised them.
const MIN_RAISED_REVISIONS: i64 = 500_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The member has lost changes that this backup has.
    Lost,
    /// A restore or recovery has replaced the member's data since, with a higher revision.
    Replaced,
}

/// The member, after it has applied all that is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Member {
    pub(crate) log_id: u32,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
}

/// Returns the last backup that has a higher revision.
pub(crate) fn last_beyond(backups: &BTreeMap<Name, Usage>, revision: i64) -> Option<Name> {
    let (name, _) = backups
        .iter()
        .rfind(|(_, usage)| usage.revision > revision)?;
    Some(*name)
}

/// Returns the marks that are new or have changed.
pub(crate) fn find_changes(
    backups: &BTreeMap<Name, Usage>,
    member: Member,
) -> BTreeMap<Name, Mark> {
    let mut marks = BTreeMap::new();

    // If the newest backup is lost, the member has only written past it since, and has not
    // recovered.
    if let Some((newest, usage)) = backups.last_key_value()
        && usage.mark != Some(Mark::Lost)
        && usage.revision <= member.revision
    {
        let is_raised = member.revision - usage.revision >= MIN_RAISED_REVISIONS;
        if newest.log_id != member.log_id || is_raised {
            // After a repair the member's history usually still includes the end of the backup.
            if member.compact_revision > usage.revision {
                marks.insert(*newest, Mark::Replaced);
            }
            for (name, usage) in backups {
                if usage.mark == Some(Mark::Lost) && usage.revision <= member.revision {
                    marks.insert(*name, Mark::Replaced);
                }
            }
        }
    }

    if let Some(name) = last_beyond(backups, member.revision) {
        marks.insert(name, Mark::Lost);
    }
    marks.retain(|name, mark| backups[name].mark != Some(*mark));
    marks
}

/// Returns the newest backup, if the member has its log and has not gone back behind its end.
pub(crate) fn find_continued(backups: &BTreeMap<Name, Usage>, member: Member) -> Option<Name> {
    let (name, usage) = backups.last_key_value()?;
    let is_continued =
        name.log_id == member.log_id && usage.mark.is_none() && usage.revision <= member.revision;
    is_continued.then_some(*name)
}

/// Returns marks for the last backup of each log after which the revision went back. Earlier
/// releases have left none.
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
        if snapshot.unwrap_or(successor_usage.revision) < usage.revision {
            if usage.mark.is_none() {
                marks.insert(*name, Mark::Lost);
            }
            continue;
        }

        // A restore or repair ends the earlier losses that it reaches.
        for (lost, mark) in &mut marks {
            if snapshot.is_some_and(|revision| revision >= backups[lost].revision) {
                *mark = Mark::Replaced;
            }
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

    fn member(log_id: u32, revision: i64, compact_revision: i64) -> Member {
        Member {
            log_id,
            revision,
            compact_revision,
        }
    }

    fn changes(backups: &BTreeMap<Name, Usage>, member: Member) -> Vec<(u64, Mark)> {
        let marks = find_changes(backups, member).into_iter();
        marks.map(|(name, mark)| (name.number, mark)).collect()
    }

    #[test]
    fn a_restart_or_a_repair_marks_nothing() {
        let backups = backups(&[(1, 510, None), (1, 900, None)]);
        assert_eq!(changes(&backups, member(1, 900, 0)), []);
        assert_eq!(changes(&backups, member(1, 5000, 4000)), []);
        assert_eq!(changes(&backups, member(2, 950, 800)), []);
    }

    #[test]
    fn an_emptied_or_rolled_back_member_has_lost_its_last_backup() {
        let backups = backups(&[(1, 510, None), (1, 900, None)]);
        assert_eq!(changes(&backups, member(2, 1, 0)), [(2, Lost)]);
        assert_eq!(changes(&backups, member(1, 899, 0)), [(2, Lost)]);
    }

    #[test]
    fn a_loss_stays_although_the_member_writes_past_it() {
        let alone = backups(&[(1, 900, Some(Lost))]);
        assert_eq!(changes(&alone, member(2, 5000, 4000)), []);
        let followed = backups(&[(1, 900, Some(Lost)), (2, 5000, None)]);
        assert_eq!(changes(&followed, member(2, 5000, 4000)), []);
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
    fn each_loss_without_a_mark_is_found_and_lasts_until_a_restore_reaches_it() {
        let unmarked = backups(&[(1, 900, None), (2, 5, None), (3, 3, None), (4, 950, None)]);
        let find = |last| losses(&unmarked, &[Some(1), None, Some(1), Some(last)]);
        assert_eq!(find(1), [(1, Lost), (2, Lost), (3, Lost)]);
        assert_eq!(find(5), [(1, Lost), (2, Replaced)]);
        assert_eq!(find(900), [(1, Replaced), (2, Replaced)]);
    }

    #[test]
    fn a_restore_or_recovery_replaces_the_last_backup_and_ends_a_loss() {
        let backups = backups(&[(1, 900, Some(Lost)), (2, 5, None)]);
        for log_id in [2, 3] {
            let marks = changes(&backups, member(log_id, RAISED, RAISED));
            assert_eq!(marks, [(1, Replaced), (2, Replaced)]);
        }
        assert_eq!(changes(&backups, member(3, 950, 0)), [(1, Replaced)]);
        assert_eq!(changes(&backups, member(3, 1, 0)), [(2, Lost)]);
    }

    #[test]
    fn only_the_same_log_without_a_loss_continues_a_backup() {
        let unmarked = backups(&[(1, 900, None)]);
        assert!(find_continued(&unmarked, member(1, 900, 0)).is_some());
        assert_eq!(find_continued(&unmarked, member(1, 899, 0)), None);
        assert_eq!(find_continued(&unmarked, member(2, 900, 0)), None);
        let lost = backups(&[(1, 900, Some(Lost))]);
        assert_eq!(find_continued(&lost, member(1, 950, 0)), None);
    }
}
