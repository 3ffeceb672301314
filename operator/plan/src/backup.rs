//! Decisions about backups. This file is about a single backup: what its file is called, and which
//! conditions it reports. The modules below it decide about the backups of a schedule. The
//! operator's controllers for backups and for schedules call them with what they have read from
//! Kubernetes.
//!
//! A Job writes each backup. Its containers report their results in their termination messages.

mod archive_state;
pub mod change_archive;
pub mod copies;
mod health;
pub mod in_use;
pub mod job;
mod managed;
mod retention;
mod scheduled;
mod search;
mod superseded;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use metastore_crd::{BackupSource, BackupStatus, ConditionType, Destination, MetaStoreBackup};
use serde::Deserialize;

use crate::{BackupJob, ConditionUpdate, Reason};

pub use health::{
    ScheduleHealth, backup_condition, cluster_backup_condition, schedule_condition,
    with_blocked_backup,
};
pub use managed::{is_needed_for_former_cluster, is_recreated, scheduled_name};
pub use retention::expired;
pub use scheduled::{BackupPhase, ScheduledBackup};
pub use search::source_cluster_name;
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
    // Only the Job of a copy has a container that downloads the original. If that has failed, the
    // containers after it have not run, so its error is reported as their result.
    let failed_fetch = job
        .container_results
        .get(FETCH_CONTAINER)
        .filter(|result| !result.succeeded);
    let container_result = job.container_results.get(container).or(failed_fetch);

    // The first value is the result of the container, which is `None` if no pod reports one. The
    // second is that of the whole Job, which is `None` until the Job has ended. `pending_reason`
    // says why a Job cannot start.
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
/// starts again with an empty status when a user has changed its spec.
pub fn status_for_spec(backup: &MetaStoreBackup) -> BackupStatus {
    let Some(status) = &backup.status else {
        return BackupStatus::default();
    };

    // A status without a generation counts as that of the first spec.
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
