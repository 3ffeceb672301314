//! Decisions about the change archives of a schedule's backups. The operator's controllers for
//! backups and for schedules ask this module three things: which condition a backup with a change
//! archive has, which later backup makes its archive unnecessary, and when a replacement is due. A
//! replacement is a backup outside of the cron expression, which is taken because the archive of
//! the last backup can no longer continue.
//!
//! All times are Unix times, and all durations are seconds.

use k8s_openapi::jiff::Timestamp;
use metastore_crd::ConditionType;

use super::health::backup_condition;
use super::scheduled::{ScheduledBackup, successful_backups};
use crate::{BackupJob, ConditionUpdate, Reason};

pub use super::archive_state::ChangeArchive;

/// Name of the container that archives changes.
pub const ARCHIVE_CONTAINER: &str = "follow";

/// Time for which an archive may be behind before its schedule counts as unhealthy. The pod that
/// archives the changes needs less than this to move to another node.
const MAX_DELAY: i64 = 60;
/// Time for which an archive may be interrupted before a later backup takes over, even if the
/// archive of that backup does not work yet.
const GRACE_PERIOD: i64 = 5 * 60;
/// Minimum time between two replacements. It doubles with each replacement that did not help, up to
/// [`RECOVERABLE_BACKOFF`].
const REPLACEMENT_BACKOFF: i64 = 10 * 60;
/// Maximum number of times that [`REPLACEMENT_BACKOFF`] doubles.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;
/// Time between two attempts while no backup of the schedule has succeeded yet.
const FIRST_BACKUP_RETRY: i64 = 3600;
/// Time until a replacement while the interrupted archive may still recover: if the bucket is
/// unavailable, another backup would fail as well. This is also the longest pause between two
/// replacements.
const RECOVERABLE_BACKOFF: i64 = 24 * 3600;
/// Time without a replacement after which the pause starts from [`REPLACEMENT_BACKOFF`] again.
const BACKOFF_RESET: i64 = 2 * RECOVERABLE_BACKOFF;

/// Returns the condition of a backup from the state of the Job that archives its changes.
pub fn archive_condition(job: &BackupJob) -> ConditionUpdate {
    let last_message = job
        .container_results
        .get(ARCHIVE_CONTAINER)
        .map(|result| result.message.clone());

    let (status, reason, message) = match &job.result {
        // The Job retries errors forever, so it ends only if the archive cannot be continued, even
        // if it ends with success.
        Some(result) => {
            let cause = result.as_ref().err().cloned();
            let cause = last_message.or(cause).unwrap_or_default();
            (Some(false), Reason::ChangesLost, cause)
        }
        None if job.is_ready => {
            let message = "changes since the backup are archived continuously";
            (Some(true), Reason::AsWanted, message.into())
        }
        None => match (job.pending_reason.clone(), last_message) {
            (Some(message), _) => (None, Reason::JobBlocked, message),
            (None, Some(error)) => {
                let message = format!("retrying after an error: {error}");
                (None, Reason::BackingUp, message)
            }
            (None, None) => (
                None,
                Reason::BackingUp,
                "not all changes are archived yet".into(),
            ),
        },
    };

    continuous_condition(status, reason, message)
}

/// Returns whether a new Job has to continue the archive, because the current Job has lost its pod.
/// Kubernetes would replace the pod as well, but it waits twice as long after each pod that a Job
/// loses. It does no harm if the former pod still runs: a restore accepts files that overlap, and
/// compares them.
pub fn needs_new_job(job: &BackupJob) -> bool {
    job.has_lost_pod && job.result.is_none()
}

/// Returns the condition of a backup whose change archive is no longer needed.
pub fn archive_ended_condition(message: String) -> ConditionUpdate {
    continuous_condition(Some(false), Reason::AsWanted, message)
}

fn continuous_condition(status: Option<bool>, reason: Reason, message: String) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Continuous, status, reason, message)
}

/// Returns the later backup of the same schedule that makes the change archive of the backup `name`
/// unnecessary. Usually the archive of the later backup must be running for that. But if the
/// archive of `name` had been interrupted for [`GRACE_PERIOD`] when the later backup started, the
/// later backup takes over at once.
pub fn succeeding_backup<'a>(
    backups: &'a [ScheduledBackup],
    name: &str,
) -> Option<&'a ScheduledBackup> {
    let current = backups.iter().find(|backup| backup.name == name)?;
    let is_successor = |later: &&ScheduledBackup| {
        // A later backup that has no archive at all (`Disabled`) takes over, too.
        let can_take_over = match (later.changes, current.changes) {
            (ChangeArchive::Running | ChangeArchive::Disabled, _) => true,
            (ChangeArchive::Pending { .. }, ChangeArchive::Pending { since }) => {
                later.started_at - since >= GRACE_PERIOD
            }
            _ => false,
        };
        later.started_at > current.started_at && later.succeeded == Some(true) && can_take_over
    };

    backups
        .iter()
        .filter(is_successor)
        .max_by_key(|backup| backup.started_at)
}

/// Returns the time from which a schedule with change archives needs another backup, independent of
/// its cron expression; `None` while changes are archived or a backup is running. The time is 0,
/// which means at once, if the schedule has no backup.
pub fn replacement_due_at(backups: &[ScheduledBackup]) -> Option<i64> {
    let Some(last) = last_finished_at(backups) else {
        return Some(0);
    };
    if backups.iter().any(|backup| backup.succeeded.is_none()) {
        return None;
    }

    // `None` means that no backup has succeeded yet. An interrupted archive (`Pending`) may still
    // recover, so its replacement waits much longer than that of an archive that has ended.
    match newest(backups).map(|backup| backup.changes) {
        Some(ChangeArchive::Running) => None,
        Some(ChangeArchive::Ended | ChangeArchive::Disabled) => {
            Some(last + replacement_backoff(consecutive_replacements(backups)))
        }
        Some(ChangeArchive::Pending { since }) => Some(last.max(since) + RECOVERABLE_BACKOFF),
        None => Some(last + FIRST_BACKUP_RETRY),
    }
}

/// Returns the value of [`ScheduledBackup::replacement`] for a backup that starts now because the
/// archive cannot continue. That is the number of consecutive replacements, including this one. If
/// no earlier backup has succeeded, the new backup replaces nothing, and gets 0 like a scheduled
/// one.
pub fn next_replacement(backups: &[ScheduledBackup], now: i64) -> u32 {
    let Some(last) = last_finished_at(backups) else {
        return 0;
    };
    if newest(backups).is_none() {
        return 0;
    }

    // If this replacement comes much later than the pause required, the last replacement has
    // archived changes for a while. The count then starts again.
    let replacements = consecutive_replacements(backups);
    let has_helped = now - last >= 2 * replacement_backoff(replacements);
    if has_helped { 1 } else { replacements + 1 }
}

/// Returns the number of consecutive replacements that did not help for long.
fn consecutive_replacements(backups: &[ScheduledBackup]) -> u32 {
    let replacements = backups.iter().filter(|backup| backup.replacement > 0);
    let newest = replacements.max_by_key(|backup| backup.started_at);
    let is_recent = |backup: &&ScheduledBackup| {
        last_finished_at(backups).is_some_and(|last| last - backup.started_at < BACKOFF_RESET)
    };
    newest
        .filter(is_recent)
        .map_or(0, |backup| backup.replacement)
}

/// Returns the pause after this number of consecutive replacements.
fn replacement_backoff(replacements: u32) -> i64 {
    (REPLACEMENT_BACKOFF << replacements.min(MAX_BACKOFF_DOUBLINGS)).min(RECOVERABLE_BACKOFF)
}

/// Returns the time at which the backup that started last has ended. See
/// [`ScheduledBackup::finished_at`].
fn last_finished_at(backups: &[ScheduledBackup]) -> Option<i64> {
    backups
        .iter()
        .max_by_key(|backup| backup.started_at)
        .map(ScheduledBackup::finished_at)
}

/// Returns the condition of a schedule whose changes are not being archived; `None` if nothing is
/// wrong with its archive. The condition is unknown for [`MAX_DELAY`]. After that it is false, and
/// names the time of the next backup.
pub fn archive_warning(backups: &[ScheduledBackup], now: i64) -> Option<ConditionUpdate> {
    let newest = newest(backups)?;
    let name = &newest.name;
    let fact = match newest.changes {
        ChangeArchive::Running | ChangeArchive::Disabled => return None,
        ChangeArchive::Pending { since } => {
            let time = format_time(since)?;
            let fact = format!("the change archive of {name} has been behind since {time}");
            if now - since < MAX_DELAY {
                return Some(backup_condition(None, Reason::BackingUp, fact));
            }
            fact
        }
        ChangeArchive::Ended => format!("changes since {name} are not archived"),
    };

    let next = replacement_due_at(backups).and_then(format_time);
    let next = next.map_or_else(String::new, |time| {
        format!("; the next backup is due by {time}")
    });
    let message = format!("{fact}; see its conditions{next}");
    Some(backup_condition(Some(false), Reason::ChangesLost, message))
}

fn format_time(time: i64) -> Option<String> {
    let time = Timestamp::from_second(time).ok()?;
    Some(time.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

/// Returns the newest backup whose changes are archived, or else the newest successful backup.
fn newest(backups: &[ScheduledBackup]) -> Option<&ScheduledBackup> {
    let successful = successful_backups(backups);
    successful.max_by_key(|backup| (backup.changes == ChangeArchive::Running, backup.started_at))
}
