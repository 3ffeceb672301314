//! Decisions about backups: what their files are called, which backups retention deletes, and which
//! conditions a backup, its schedule and its cluster report. The operator's controllers for backups
//! and for schedules call this module with what they have read from Kubernetes.
//!
//! A Job writes each backup. Its containers report their results in their termination messages. All
//! times are Unix times.

pub mod change_archive;
pub mod copies;
pub mod in_use;
pub mod job;
mod managed;
mod search;
mod superseded;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{
    BackupRetention, BackupSource, BackupStatus, ConditionType, Destination, MetaStoreBackup,
};
use serde::Deserialize;

use crate::backup::change_archive::ChangeArchive;
use crate::{BackupJob, ConditionUpdate, Reason};

pub use managed::{is_needed_for_former_cluster, is_recreated, scheduled_name};
pub use search::backup_origin;
pub use superseded::{is_superseded, retry_time};

/// Name of the container that creates a backup.
pub const SAVE_CONTAINER: &str = "save";
/// Name of the container that verifies a backup by starting a temporary member from it.
pub const VERIFY_CONTAINER: &str = "verify";
/// Name of the first container of a Job that copies a backup. It downloads the original, which
/// [`SAVE_CONTAINER`] then uploads.
pub const FETCH_CONTAINER: &str = "bring";
/// Name of the container that finds the newest backup of a cluster before it is restored.
pub const FIND_CONTAINER: &str = "find";
/// Name of the container that restores a backup, or migrates the data of another cluster.
pub const RESTORE_CONTAINER: &str = "restore";
/// Name of the container that deletes a backup's file.
pub const REMOVE_CONTAINER: &str = "remove";

/// Suffix of a backup's file, which is compressed.
pub const COMPRESSED_SUFFIX: &str = ".db.gz";
/// Suffix that turns the name of a backup into the name of its copy.
pub(crate) const COPY_SUFFIX: &str = "-copy";

const DAY: i64 = 24 * 3600;
/// Minimum time without progress after which a backup counts as stalled.
const STALL_TIMEOUT_SECONDS: i64 = 1800;

/// Result of [`SAVE_CONTAINER`], which it reports as JSON.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SavedBackup {
    pub revision: i64,
    pub size_bytes: i64,
    /// SHA-256 of the file in hexadecimal.
    pub sha256: String,
    /// etcd's storage version of the file.
    pub version: String,
}

/// The result that [`VERIFY_CONTAINER`] reports as JSON if it has restored a file, but could not
/// compare the hash of the data.
#[derive(Deserialize)]
struct UnverifiableBackup {
    /// Why the hash could not be compared.
    unproven: String,
}

impl BackupJob {
    /// Returns the termination message of a container that has succeeded.
    fn success_message(&self, container: &str) -> Option<&str> {
        let result = self.container_results.get(container)?;
        if !result.succeeded {
            return None;
        }
        Some(result.message.as_str())
    }

    /// Returns what [`SAVE_CONTAINER`] has written; `None` unless that container has succeeded.
    pub fn saved(&self) -> Option<SavedBackup> {
        serde_json::from_str(self.success_message(SAVE_CONTAINER)?).ok()
    }

    /// Returns the name of the file that [`FIND_CONTAINER`] has found, and its note about skipped
    /// files.
    pub fn found_backup(&self) -> Option<(&str, Option<&str>)> {
        let mut lines = self.success_message(FIND_CONTAINER)?.lines();
        Some((lines.next()?, lines.next()))
    }

    /// Returns why [`VERIFY_CONTAINER`] could not compare the hash of the restored file; `None` if
    /// it has reported no such reason.
    fn unverifiable_reason(&self) -> Option<String> {
        let message = self.success_message(VERIFY_CONTAINER)?;
        let backup = serde_json::from_str::<UnverifiableBackup>(message).ok()?;
        Some(backup.unproven)
    }
}

/// Returns the file of the backup with this name and UID in the requested directory. The start of
/// the UID makes the name of the file unique.
pub fn backup_file(name: &str, uid: &str, directory: &Destination) -> Destination {
    let uid_prefix = uid.get(..8).unwrap_or(uid);
    file_in(
        directory,
        &format!("{name}-{uid_prefix}{COMPRESSED_SUFFIX}"),
    )
}

/// Returns the location of a file in a directory.
pub fn file_in(directory: &Destination, name: &str) -> Destination {
    let mut file = directory.clone();
    let paths = [
        file.s3.as_mut().map(|store| &mut store.path),
        file.gcs.as_mut().map(|store| &mut store.path),
        file.azure.as_mut().map(|store| &mut store.path),
        file.claim.as_mut().map(|claim| &mut claim.path),
    ];
    for path in paths.into_iter().flatten() {
        let parent = path.trim_matches('/');
        let separator = if parent.is_empty() { "" } else { "/" };
        *path = format!("{parent}{separator}{name}");
    }
    file
}

/// Returns the file of a backup, whether or not it exists yet.
pub fn backup_destination(backup: &MetaStoreBackup) -> Destination {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let uid = backup.metadata.uid.as_deref().unwrap_or_default();
    let status = backup.status.as_ref();
    let location = status.and_then(|status| status.location.as_deref());
    // The name in the status takes precedence over a computed one. It may be that of an
    // uncompressed file, or contain the UID that the object had before a tool restored it.
    match location.and_then(|location| location.rsplit('/').next()) {
        Some(file) => file_in(&backup.spec.destination, file),
        None => backup_file(name, uid, &backup.spec.destination),
    }
}

/// Returns the location that the source of a restore names, if it does not name a MetaStoreBackup.
pub fn source_location(source: &BackupSource) -> Destination {
    Destination {
        s3: source.s3.clone(),
        gcs: source.gcs.clone(),
        azure: source.azure.clone(),
        claim: source.claim.clone(),
    }
}

/// Returns the location as a URL: `s3://bucket/path`, `gs://bucket/path`,
/// `azure://account/container/path` or `claim://name/path`.
pub fn location(file: &Destination) -> String {
    if let Some(store) = &file.s3 {
        format!("s3://{}/{}", store.bucket, store.path.trim_matches('/'))
    } else if let Some(store) = &file.gcs {
        format!("gs://{}/{}", store.bucket, store.path.trim_matches('/'))
    } else if let Some(store) = &file.azure {
        let path = store.path.trim_matches('/');
        format!("azure://{}/{}/{path}", store.account, store.container)
    } else if let Some(claim) = &file.claim {
        format!("claim://{}/{}", claim.name, claim.path)
    } else {
        String::new()
    }
}

/// Whether the Job of a backup verifies it, so that the backup has the condition `Verified`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    Requested,
    Skipped,
}

/// Returns the conditions of a backup whose Job has this state.
pub fn conditions(job: &BackupJob, verification: Verification) -> Vec<ConditionUpdate> {
    let saved = container_condition(
        ConditionType::Succeeded,
        job,
        SAVE_CONTAINER,
        "the backup is written",
    );

    // A failed backup cannot be verified.
    if verification == Verification::Skipped || saved.status == Some(false) {
        return vec![saved];
    }

    let success_message =
        "a member restored from the backup has the same hash as the cluster's members";
    let verified = match job.unverifiable_reason() {
        Some(message) => {
            ConditionUpdate::new(ConditionType::Verified, None, Reason::Unproven, message)
        }
        None => container_condition(
            ConditionType::Verified,
            job,
            VERIFY_CONTAINER,
            success_message,
        ),
    };
    vec![saved, verified]
}

/// Returns the condition that reports the work of one container of a Job. A failed container makes
/// the condition false only when the Job has ended, because the Job tries again until then.
fn container_condition(
    condition: ConditionType,
    job: &BackupJob,
    container: &str,
    success_message: &str,
) -> ConditionUpdate {
    // A copy cannot start without its original, so a failed download stands in for the result of a
    // container that has not run.
    let failed_fetch = job
        .container_results
        .get(FETCH_CONTAINER)
        .filter(|result| !result.succeeded);
    let container_result = job.container_results.get(container).or(failed_fetch);

    let (status, reason, message) = match (container_result, &job.result) {
        (Some(result), _) if result.succeeded => {
            (Some(true), Reason::AsWanted, success_message.to_owned())
        }
        (None, Some(Ok(()))) => (Some(true), Reason::AsWanted, success_message.to_owned()),
        (Some(result), Some(_)) => (Some(false), Reason::BackupFailed, result.message.clone()),
        (None, Some(Err(error))) => (Some(false), Reason::BackupFailed, error.clone()),
        (result, None) => match (&job.pending_reason, result) {
            (Some(message), _) => (None, Reason::JobBlocked, message.clone()),
            (None, Some(result)) => {
                let message = format!("retrying after an error: {}", result.message);
                (None, Reason::BackingUp, message)
            }
            (None, None) => (None, Reason::BackingUp, Reason::BackingUp.sentence().into()),
        },
    };

    ConditionUpdate::new(condition, status, reason, message)
}

/// Returns whether a backup succeeded and was not found corrupt; `None` while it is running.
pub fn has_succeeded(status: Option<&BackupStatus>) -> Option<bool> {
    let status = status.filter(|status| status.completed_at.is_some())?;
    Some(file_conditions(status).all(|condition| condition.status != "False"))
}

/// Returns the status from which the operator continues a backup. A backup that has written no file
/// starts again with an empty status when its spec is corrected.
pub fn status_for_spec(backup: &MetaStoreBackup) -> BackupStatus {
    let Some(status) = &backup.status else {
        return BackupStatus::default();
    };

    let observed_generation = status.observed_generation.or(Some(1));
    let has_new_spec = observed_generation < backup.metadata.generation;
    let has_file = status.location.is_some() || is_restorable(Some(status));
    if has_new_spec && !has_file {
        return BackupStatus::default();
    }
    status.clone()
}

/// Returns whether a backup can be restored: its file is written, and was not found corrupt. Its
/// verification may still run.
pub fn is_restorable(status: Option<&BackupStatus>) -> bool {
    status.is_some_and(|status| {
        ConditionType::Succeeded.is_true_in(&status.conditions) == Some(true)
            && file_conditions(status).all(|condition| condition.status != "False")
    })
}

/// Returns why the Job of a backup cannot start, according to the backup's status.
pub fn blocked_message(status: &BackupStatus) -> Option<&str> {
    let mut conditions = file_conditions(status);
    let blocked = conditions.find(|condition| condition.reason == Reason::JobBlocked.name())?;
    Some(&blocked.message)
}

/// Returns why a backup has failed, according to its status.
pub fn failure_message(status: &BackupStatus) -> Option<&str> {
    let failed = file_conditions(status).find(|condition| condition.status == "False")?;
    Some(&failed.message)
}

/// Returns the conditions about the file of a backup: `Succeeded` and `Verified`.
pub(crate) fn file_conditions(status: &BackupStatus) -> impl Iterator<Item = &Condition> {
    let types = [ConditionType::Succeeded, ConditionType::Verified].map(ConditionType::name);
    let conditions = status.conditions.iter();
    conditions.filter(move |condition| types.contains(&condition.type_.as_str()))
}

/// Progress of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum BackupPhase {
    /// The backup has not started, because the cluster has no reachable member.
    #[default]
    Pending,
    Running {
        /// Time of the last progress.
        since: i64,
        /// The message of the condition that is still unknown.
        message: String,
    },
    /// The backup has finished after this number of seconds.
    Finished(i64),
}

impl BackupPhase {
    /// Returns the phase without the time in which the operator could not reach the API server,
    /// because no progress could be reported then. `contact` is the time since which the operator
    /// has reached the API server.
    #[must_use]
    pub fn observed_since(mut self, contact: i64) -> Self {
        if let Self::Running { since, .. } = &mut self {
            *since = contact.max(*since);
        }
        self
    }

    /// Returns the progress according to a backup's status.
    pub fn of(status: Option<&BackupStatus>) -> Self {
        let Some(status) = status else {
            return Self::Pending;
        };
        let Some(started_at) = &status.started_at else {
            return Self::Pending;
        };
        let started_at = started_at.0.as_second();
        if let Some(completed_at) = &status.completed_at {
            return Self::Finished(completed_at.0.as_second() - started_at);
        }

        // Each condition that has become true counts as progress.
        let fulfilled = file_conditions(status).filter(|condition| condition.status == "True");
        let pending = file_conditions(status).find(|condition| condition.status == "Unknown");
        Self::Running {
            since: fulfilled
                .map(|condition| condition.last_transition_time.0.as_second())
                .fold(started_at, i64::max),
            message: pending
                .map(|condition| condition.message.clone())
                .unwrap_or_default(),
        }
    }
}

/// A backup that a schedule created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledBackup {
    pub name: String,
    pub started_at: i64,
    /// Whether the backup has succeeded; `None` while it is running. See [`has_succeeded`].
    pub succeeded: Option<bool>,
    /// Why the backup has failed. See [`failure_message`].
    pub failure: Option<String>,
    pub progress: BackupPhase,
    /// The state of the backup's change archive.
    pub changes: ChangeArchive,
    /// 0 for a backup that the cron expression has started. A schedule also starts a replacement
    /// when the change archive of its last backup cannot continue. For such a backup this is the
    /// number of consecutive replacements, including itself.
    pub replacement: u32,
}

impl ScheduledBackup {
    /// Returns the end of the backup, or its start while it is running: large backups take hours.
    pub(crate) fn finished_at(&self) -> i64 {
        match self.progress {
            BackupPhase::Finished(seconds) => self.started_at + seconds,
            _ => self.started_at,
        }
    }
}

fn successful_backups(backups: &[ScheduledBackup]) -> impl Iterator<Item = &ScheduledBackup> {
    let backups = backups.iter();
    backups.filter(|backup| backup.succeeded == Some(true))
}

/// Returns the backups of a schedule that `retention` no longer keeps, and that are therefore to be
/// deleted.
pub fn expired<'a>(
    backups: &'a [ScheduledBackup],
    retention: &BackupRetention,
    now: i64,
) -> Vec<&'a ScheduledBackup> {
    let mut successful: Vec<_> = successful_backups(backups).collect();
    successful.sort_by_key(|backup| Reverse(backup.started_at));
    let newest = successful.first().map(|backup| backup.started_at);

    let retained_backups = retained(&successful, retention);
    let oldest = retention.days.map(|days| now - i64::from(days) * DAY);
    let is_expired = |backup: &&ScheduledBackup| {
        !retained_backups.contains(backup)
            || oldest.is_some_and(|oldest| backup.started_at < oldest)
    };
    // The newest backup is always retained, and so is one whose changes are still being archived.
    let outdated = successful.into_iter().skip(1).filter(is_expired);
    let outdated = outdated.filter(|backup| !backup.changes.may_continue());

    // A failed backup is deleted as soon as a later one has succeeded.
    let failed = backups.iter().filter(|backup| {
        backup.succeeded == Some(false) && newest.is_some_and(|newest| backup.started_at < newest)
    });
    outdated.chain(failed).collect()
}

/// Returns the backups that `retention` keeps by their number or by their period. The caller
/// applies the limit of age. `successful` is sorted from newest to oldest.
///
/// Replacements do not displace scheduled backups. They are counted separately: up to the same
/// number of them is retained, as far back as the retained scheduled backups reach. A replacement
/// can also be retained as the last backup of an hour, a day, a week or a month.
fn retained<'a>(
    successful: &[&'a ScheduledBackup],
    retention: &BackupRetention,
) -> Vec<&'a ScheduledBackup> {
    let count = usize::try_from(retention.count).unwrap_or(1);
    let (regular, replacements): (Vec<&ScheduledBackup>, Vec<&ScheduledBackup>) = successful
        .iter()
        .copied()
        .partition(|backup| backup.replacement == 0);

    let oldest = regular
        .get(count.saturating_sub(1))
        .map(|backup| backup.started_at);
    let replacements = replacements
        .into_iter()
        .filter(|backup| oldest.is_none_or(|oldest| backup.started_at > oldest));

    let last_of_periods = retained_positions(successful, 0, retention).into_iter();
    let last_of_periods = last_of_periods.filter_map(|position| successful.get(position).copied());

    let positions = retained_positions(&regular, count, retention).into_iter();
    let regular = positions.filter_map(|position| regular.get(position).copied());

    let selected = regular.chain(last_of_periods);
    selected.chain(replacements.take(count)).collect()
}

/// Returns the positions in `successful` of the newest `count` backups, and of those that are
/// retained as the last backup of an hour, a day, a week or a month. `successful` is sorted from
/// newest to oldest.
fn retained_positions(
    successful: &[&ScheduledBackup],
    count: usize,
    retention: &BackupRetention,
) -> BTreeSet<usize> {
    let mut positions: BTreeSet<_> = (0..count).collect();

    // Two backups belong to the same period if their times are equal in the period's format.
    let periods = [
        (retention.hourly, "%Y-%m-%d %H"),
        (retention.daily, "%Y-%m-%d"),
        (retention.weekly, "%G-%V"),
        (retention.monthly, "%Y-%m"),
    ];
    for (limit, format) in periods {
        let time = |backup: &ScheduledBackup| {
            Timestamp::from_second(backup.started_at).unwrap_or_default()
        };
        let period = |position: usize| time(successful[position]).strftime(format).to_string();
        let is_last =
            |position: &usize| *position == 0 || period(*position) != period(position - 1);

        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        let last_positions = (0..successful.len()).filter(is_last);
        positions.extend(last_positions.take(limit.unwrap_or_default()));
    }
    positions
}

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
