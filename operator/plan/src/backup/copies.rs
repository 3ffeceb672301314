//! Selects the backup that a schedule copies to its second location next. The operator's controller
//! for schedules asks in each reconcile pass, and creates a MetaStoreBackup for the copy.

use super::COPY_SUFFIX;
use super::scheduled::{BackupPhase, ScheduledBackup, successful_backups};

/// Returns the name of the copy of the backup with this name.
pub fn copy_name(backup: &str) -> String {
    format!("{backup}{COPY_SUFFIX}")
}

/// Returns the backup to copy now: the newest successful one, unless it has a copy already or a
/// copy is running. If copying takes longer than the interval of the schedule, some backups are
/// therefore skipped.
///
/// If the newest backup was deleted while its copy remains, the backup before it is not copied. A
/// copy of it would count as newer than the remaining copy, and displace that one.
pub fn next<'a>(
    backups: &'a [ScheduledBackup],
    copies: &[ScheduledBackup],
) -> Option<&'a ScheduledBackup> {
    let is_running = |copy: &ScheduledBackup| matches!(copy.progress, BackupPhase::Running { .. });
    if copies.iter().any(is_running) {
        return None;
    }

    let newest = successful_backups(backups).max_by_key(|backup| backup.started_at)?;
    let expected_name = copy_name(&newest.name);

    // A copy is orphaned if its original has been deleted.
    let is_orphaned = |copy: &ScheduledBackup| {
        backups
            .iter()
            .all(|backup| copy_name(&backup.name) != copy.name)
    };
    let is_newer = |copy: &ScheduledBackup| {
        copy.succeeded == Some(true) && copy.started_at > newest.finished_at() && is_orphaned(copy)
    };

    let mut copies = copies.iter();
    let is_copied = copies.any(|copy| copy.name == expected_name || is_newer(copy));
    if is_copied {
        return None;
    }
    Some(newest)
}
