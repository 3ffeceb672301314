//! The condition `BackupHealthy`. A schedule derives it from its backups: the last one must have
//! succeeded, and none may be stalled. A cluster derives it from the conditions of its schedules.
//! All times are Unix times.

use metastore_crd::{ConditionType, MetaStoreBackup};

use super::blocked_message;
use super::scheduled::{BackupPhase, ScheduledBackup, successful_backups};
use crate::{ConditionUpdate, Reason};

/// Minimum time without progress after which a backup counts as stalled.
const STALL_TIMEOUT_SECONDS: i64 = 1800;

/// Returns the condition of a schedule: the result of its last backup, unless one is stalled.
pub fn schedule_condition(backups: &[ScheduledBackup], now: i64) -> ConditionUpdate {
    if let Some(condition) = stalled_condition(backups, now) {
        return condition;
    }

    let finished = backups.iter().filter(|backup| backup.succeeded.is_some());
    let (status, reason, message) = match finished.max_by_key(|backup| backup.started_at) {
        None => (
            None,
            Reason::BackingUp,
            "no backup has finished yet".to_owned(),
        ),
        Some(last) if last.succeeded == Some(true) => (
            Some(true),
            Reason::AsWanted,
            format!("{} succeeded", last.name),
        ),
        Some(last) => {
            let message = match &last.failure {
                Some(cause) => format!("{} failed: {cause}", last.name),
                None => format!("{} failed; see its conditions", last.name),
            };
            (Some(false), Reason::BackupFailed, message)
        }
    };

    backup_condition(status, reason, message)
}

/// Returns the condition of a schedule, with the cause for which one of its `backups` cannot start
/// as the reason and the message. The status of the condition stays as it is until that backup
/// counts as stalled, because the cause may pass, for example when a node is being added.
pub fn with_blocked_backup<'a>(
    condition: ConditionUpdate,
    backups: impl IntoIterator<Item = &'a MetaStoreBackup>,
) -> ConditionUpdate {
    if condition.reason == Reason::BackupStalled {
        return condition;
    }

    let blocked = backups.into_iter().find_map(|backup| {
        let name = backup.metadata.name.as_deref()?;
        let message = blocked_message(backup.status.as_ref()?)?;
        Some(format!("{name} waits: {message}"))
    });
    match blocked {
        Some(message) => backup_condition(condition.status, Reason::JobBlocked, message),
        None => condition,
    }
}

/// Returns the condition of a schedule if one of its backups is stalled. A backup may go without
/// progress for twice as long as the slowest successful backup took, and at least for
/// [`STALL_TIMEOUT_SECONDS`].
fn stalled_condition(backups: &[ScheduledBackup], now: i64) -> Option<ConditionUpdate> {
    let timeouts = successful_backups(backups).filter_map(|backup| match backup.progress {
        BackupPhase::Finished(seconds) => Some(2 * seconds),
        _ => None,
    });
    let timeout = timeouts.fold(STALL_TIMEOUT_SECONDS, i64::max);

    backups.iter().find_map(|backup| match &backup.progress {
        BackupPhase::Running { since, message } if now - since >= timeout => {
            let name = &backup.name;
            let minutes = timeout / 60;
            let message = format!("{name} has made no progress for {minutes} minutes: {message}");
            Some(backup_condition(
                Some(false),
                Reason::BackupStalled,
                message,
            ))
        }
        _ => None,
    })
}

/// The condition `BackupHealthy` of a schedule.
#[derive(Clone, Debug)]
pub struct ScheduleHealth {
    pub name: String,
    pub status: Option<bool>,
    pub message: String,
}

/// Returns the condition `BackupHealthy` of a cluster from the conditions of its schedules; `None`
/// if it has no schedule.
pub fn cluster_backup_condition(schedules: &[ScheduleHealth]) -> Option<ConditionUpdate> {
    let with_status = |status: Option<bool>| {
        let schedules = schedules.iter();
        schedules.filter(move |schedule| schedule.status == status)
    };
    let names_with = |status: Option<bool>| {
        let names = with_status(status).map(|schedule| schedule.name.as_str());
        let names: Vec<_> = names.collect();
        (!names.is_empty()).then(|| names.join(", "))
    };

    // One cause is enough to act on, and keeps the message short.
    if let Some(first) = with_status(Some(false)).next() {
        let mut message = format!("schedule {}: {}", first.name, first.message);
        for other in with_status(Some(false)).skip(1) {
            message += &format!("; also see the schedule {}", other.name);
        }
        return Some(backup_condition(Some(false), Reason::BackupFailed, message));
    }

    if let Some(names) = names_with(None) {
        let message =
            format!("no backup has finished yet, or the change archive is behind: {names}");
        return Some(backup_condition(None, Reason::BackingUp, message));
    }

    let names = names_with(Some(true))?;
    let message = format!("the last backup succeeded: {names}");
    Some(backup_condition(Some(true), Reason::AsWanted, message))
}

/// Returns the condition `BackupHealthy`.
pub fn backup_condition(status: Option<bool>, reason: Reason, message: String) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::BackupHealthy, status, reason, message)
}
