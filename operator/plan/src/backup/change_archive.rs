//! Change archives: the condition of a backup whose changes are archived, which backup succeeds it,
//! and when a replacement is due because its archive can no longer continue. Times are Unix times.

use k8s_openapi::jiff::Timestamp;
use metastore_crd::{ConditionType, MetaStoreBackup};

use crate::backup::{ScheduledBackup, backup_condition, has_succeeded, successful_backups};
use crate::{BackupJob, ConditionUpdate, Reason};

/// Name of the container that archives changes.
pub const ARCHIVE_CONTAINER: &str = "follow";

/// Time for which an archive may be behind before its schedule is unhealthy. Its pod moves to
/// another node in less.
const MAX_DELAY: i64 = 60;
/// Time for which an archive may be interrupted before a later backup takes over without it.
const GRACE_PERIOD: i64 = 5 * 60;
/// Minimum time between two backups that replace one whose archive cannot continue. It doubles with
/// each replacement that did not help, up to [`RECOVERABLE_BACKOFF`].
const REPLACEMENT_BACKOFF: i64 = 10 * 60;
/// Maximum number of times that [`REPLACEMENT_BACKOFF`] doubles.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;
/// Like [`REPLACEMENT_BACKOFF`], while no backup has succeeded yet.
const FIRST_BACKUP_RETRY: i64 = 3600;
/// Like [`REPLACEMENT_BACKOFF`], while the archive may still recover, and the upper limit of both.
/// If the bucket is unavailable, another backup would fail as well.
const RECOVERABLE_BACKOFF: i64 = 24 * 3600;
/// Time without a replacement after which the pause starts from [`REPLACEMENT_BACKOFF`] again.
const BACKOFF_RESET: i64 = 2 * RECOVERABLE_BACKOFF;

/// State of a backup's change archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeArchive {
    /// The backup has no change archive.
    Disabled,
    /// Changes are archived continuously.
    Running,
    /// Archiving is interrupted, or has not started yet.
    Pending {
        /// Time of the interruption.
        since: i64,
    },
    /// No more changes will be archived.
    Ended,
}

impl ChangeArchive {
    /// Returns the state of a backup's change archive according to its status.
    pub fn for_backup(backup: &MetaStoreBackup) -> Self {
        if backup.spec.continuous.is_none() {
            return Self::Disabled;
        }
        let status = backup.status.as_ref();
        let conditions = status.iter().flat_map(|status| &status.conditions);
        let condition = ConditionType::Continuous.find_in(conditions);
        let created_at = backup.metadata.creation_timestamp.as_ref();
        let since = condition
            .map(|condition| &condition.last_transition_time)
            .or(created_at);
        match condition.map(|condition| condition.status.as_str()) {
            Some("True") => Self::Running,
            Some("False") => Self::Ended,
            // The backup itself failed.
            _ if has_succeeded(status) == Some(false) => Self::Ended,
            _ => Self::Pending {
                since: since.map_or(0, |since| since.0.as_second()),
            },
        }
    }

    /// Returns whether a backup may have a change archive. A copy has one if its original did.
    pub fn may_have_changes(backup: &MetaStoreBackup) -> bool {
        let status = backup.status.as_ref();
        let recorded = status.and_then(|status| status.may_have_changes);
        let is_copy = backup.spec.copy_of.is_some();
        backup.spec.continuous.is_some() || (is_copy && recorded != Some(false))
    }

    /// Returns whether more changes may be archived.
    pub fn may_continue(self) -> bool {
        matches!(self, Self::Running | Self::Pending { .. })
    }
}

/// Returns the condition of a backup from the state of the Job that archives its changes.
pub fn archive_condition(job: &BackupJob) -> ConditionUpdate {
    let last_message = job
        .container_results
        .get(ARCHIVE_CONTAINER)
        .map(|result| result.message.clone());
    let (status, reason, message) = match &job.result {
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

/// Returns whether a new Job has to continue the archive. Kubernetes would wait twice as long after
/// each pod that a Job loses. The former pod may still run: a restore accepts files that overlap,
/// and compares them.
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

/// Returns the later backup of the same schedule that makes this backup's change archive
/// unnecessary. If this archive had been interrupted for minutes when the later backup started,
/// that one succeeds it even before its own archive works.
pub fn succeeding_backup<'a>(
    backups: &'a [ScheduledBackup],
    name: &str,
) -> Option<&'a ScheduledBackup> {
    let current = backups.iter().find(|backup| backup.name == name)?;
    let is_successor = |later: &&ScheduledBackup| {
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
/// its cron expression; `None` while changes are archived or a backup is running.
pub fn replacement_due_at(backups: &[ScheduledBackup]) -> Option<i64> {
    let Some(last) = last_finished_at(backups) else {
        return Some(0);
    };
    if backups.iter().any(|backup| backup.succeeded.is_none()) {
        return None;
    }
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
/// archive cannot continue. Without an earlier successful backup it is no replacement but counts as
/// scheduled.
pub fn next_replacement(backups: &[ScheduledBackup], now: i64) -> u32 {
    let Some(last) = last_finished_at(backups).filter(|_| newest(backups).is_some()) else {
        return 0;
    };
    // A pause that is longer than required means that the last replacement archived changes for a
    // while.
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

/// Returns the end of the last backup: see [`ScheduledBackup::finished_at`].
fn last_finished_at(backups: &[ScheduledBackup]) -> Option<i64> {
    backups
        .iter()
        .max_by_key(|backup| backup.started_at)
        .map(ScheduledBackup::finished_at)
}

/// Returns the condition of a schedule whose changes are not archived: unknown at first, and then
/// false, with the time of the next backup.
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
