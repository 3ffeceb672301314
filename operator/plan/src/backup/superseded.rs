//! Backups of a schedule whose destination was changed before they had written their file. They may
//! never succeed, so the schedule deletes them instead of waiting. There is no file to delete, and
//! their destination may not even exist.

use metastore_crd::{Destination, MetaStoreBackup, MetaStoreBackupSchedule};

use super::has_succeeded;
use super::managed::scheduled_time;

/// Returns whether a backup, or a copy, is superseded by the current spec of its schedule.
pub fn is_superseded(schedule: &MetaStoreBackupSchedule, backup: &MetaStoreBackup) -> bool {
    let spec = &schedule.spec;
    let destination: Option<&Destination> = match &backup.spec.copy_of {
        Some(_) => spec.copies.as_ref().map(|copies| &copies.destination),
        None => Some(&spec.destination),
    };
    let status = backup.status.as_ref();
    let has_file = status.is_some_and(|status| status.location.is_some())
        || has_succeeded(status) == Some(true);
    !has_file
        && destination != Some(&backup.spec.destination)
        && time_of(schedule, backup).is_some()
}

/// Returns the scheduled time of the backup that is due now because the last one is superseded. It
/// gives the backup another name, also within the same minute.
pub fn retry_time(
    schedule: &MetaStoreBackupSchedule,
    backups: &[MetaStoreBackup],
    now: i64,
) -> Option<i64> {
    let times = backups
        .iter()
        .filter_map(|backup| Some((time_of(schedule, backup)?, backup)));
    let (time, last) = times.max_by_key(|(time, _)| *time)?;
    let is_running = |backup: &MetaStoreBackup| {
        has_succeeded(backup.status.as_ref()).is_none() && !is_superseded(schedule, backup)
    };
    let is_due = is_superseded(schedule, last) && !backups.iter().any(is_running);
    is_due.then(|| now.max(time + 60))
}

/// Returns the time in the name of a backup; `None` if the schedule has not named it.
fn time_of(schedule: &MetaStoreBackupSchedule, backup: &MetaStoreBackup) -> Option<i64> {
    let name = backup.metadata.name.as_deref()?;
    scheduled_time(name.strip_prefix(schedule.metadata.name.as_deref()?)?)
}
