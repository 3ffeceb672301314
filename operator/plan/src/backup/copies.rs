//! Copies of a schedule's backups at a second location: which backup is copied next.

use crate::backup::{BackupPhase, COPY_SUFFIX, ScheduledBackup, successful_backups};

pub fn copy_name(backup: &str) -> String {
    format!("{backup}{COPY_SUFFIX}")
}

/// Returns the backup to copy now: the newest successful one, unless it has a copy or a copy is
/// running. If copying takes longer than the interval of the schedule, some backups are therefore
/// skipped. If the newest backup was deleted while its copy remains, the backup before it is not
/// copied: that copy would count as newer and displace the other one.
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
    (!is_copied).then_some(newest)
}
