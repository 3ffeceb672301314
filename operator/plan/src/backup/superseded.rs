//! Finds superseded backups. A backup is superseded if the destination of its schedule was changed
//! before the backup had written its file. Such a backup may never succeed, so the schedule deletes
//! it instead of waiting, and starts another one. There is no file to delete, and the former
//! destination may not even exist.

use metastore_crd::{Destination, MetaStoreBackup, MetaStoreBackupSchedule};

use super::has_succeeded;
use super::managed::scheduled_time;

/// Returns whether a backup, or a copy, is superseded by the current spec of its schedule. A copy
/// without a file is also superseded if the schedule requests no copies any more. A backup whose
/// name the schedule has not made is never superseded.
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

/// Returns the scheduled time for a new backup if the last backup is superseded and no other one is
/// running; `None` otherwise. The time is at least a minute after that of the last backup, so that
/// the new backup gets another name.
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
    if !is_superseded(schedule, last) || backups.iter().any(is_running) {
        return None;
    }
    Some(now.max(time + 60))
}

/// Returns the time in the name of a backup; `None` if the schedule has not named it.
fn time_of(schedule: &MetaStoreBackupSchedule, backup: &MetaStoreBackup) -> Option<i64> {
    let name = backup.metadata.name.as_deref()?;
    scheduled_time(name.strip_prefix(schedule.metadata.name.as_deref()?)?)
}
