//! Builds the Jobs of two kinds of MetaStoreTask: the in-place restore, which has one Job to test
//! the backup and one to restore it, and the task that detaches a copied cluster from its original.
//! The task owns its Jobs.
//!
//! `incarnation` is the number under which the new data is written next to the current data.

use metastore_crd::{BackupSource, Destination, DetachCopy, MetaStoreTask};
use serde_json::Value;

use super::{
    VOLUME_MOUNT, backup_access, container, find_container, first_volume, job, owned_job, pod,
    restore_container, restore_flags, restore_pod,
};
use crate::{BackupFile, ObservedCluster};

const RESTORE_JOB_PREFIX: &str = "restore-";

/// Returns the name of the Job that tests a backup for the task with this UID.
pub fn restore_trial_job_name(uid: &str) -> String {
    format!("trial-{uid}")
}

/// Returns the name of the Job that restores the backup, or detaches the copy, for the task with
/// this UID.
pub fn restore_job_name(uid: &str) -> String {
    format!("{RESTORE_JOB_PREFIX}{uid}")
}

/// Returns whether a name is one that [`restore_job_name`] returns.
pub(crate) fn is_restore_job(name: &str) -> bool {
    name.starts_with(RESTORE_JOB_PREFIX)
}

/// Returns the Job that restores a backup like [`restore_job`] and discards the result.
pub fn restore_trial_job(
    observed: &ObservedCluster,
    task: &MetaStoreTask,
    source: &BackupSource,
    archive: &BackupFile,
    incarnation: i64,
    operator: &str,
) -> Value {
    let cluster = &observed.cluster;
    let mut access = backup_access(&archive.file);
    let flags = flags(observed, source.revision_bump, incarnation, operator);
    let arguments = arguments(incarnation).into();
    let find: Vec<_> = find_container(cluster, archive, &access)
        .into_iter()
        .collect();
    let restore = restore_container(cluster, arguments, archive, flags, &mut access);

    let pod = pod(cluster, &find, &restore, &access);
    let name = restore_trial_job_name(&uid_of(task));
    owned_job("MetaStoreTask", &task.metadata, job(cluster, &name, &pod))
}

/// Returns the Job that restores a backup into the first member's volume, next to the current data.
/// `operator` is the user as which members authenticate the operator.
pub fn restore_job(
    observed: &ObservedCluster,
    task: &MetaStoreTask,
    source: &BackupSource,
    archive: &BackupFile,
    incarnation: i64,
    operator: &str,
) -> Value {
    let cluster = &observed.cluster;
    let flags = flags(observed, source.revision_bump, incarnation, operator);
    let pod = restore_pod(cluster, &arguments(incarnation), archive, flags);
    let name = restore_job_name(&uid_of(task));
    owned_job("MetaStoreTask", &task.metadata, job(cluster, &name, &pod))
}

/// Returns the Job that gives the data on the first member's copied volume a new identity, next to
/// the current data. The Job has no certificate, and knows no address of the original cluster.
pub fn detach_job(
    observed: &ObservedCluster,
    task: &MetaStoreTask,
    request: &DetachCopy,
    incarnation: i64,
    operator: &str,
) -> Value {
    let cluster = &observed.cluster;
    // The Job reads no backup, so the destination is empty, and it gets only the scratch directory.
    let mut access = backup_access(&Destination::default());
    let init_volume = first_volume(cluster, &mut access);

    let arguments = [
        "detach".to_owned(),
        format!("--incarnation={incarnation}"),
        format!("--volume={VOLUME_MOUNT}"),
        "--".to_owned(),
    ];
    let flags = flags(observed, request.revision_bump, incarnation, operator);
    let detach = container(
        cluster,
        "restore",
        arguments.into_iter().chain(flags),
        &access,
    );

    let pod = pod(cluster, &[init_volume], &detach, &access);
    let name = restore_job_name(&uid_of(task));
    owned_job("MetaStoreTask", &task.metadata, job(cluster, &name, &pod))
}

fn arguments(incarnation: i64) -> [String; 2] {
    ["prepare".to_owned(), format!("--incarnation={incarnation}")]
}

/// Returns the flags of `metastore snapshot restore`. Each incarnation has its own cluster token.
/// That gives the cluster and its members new IDs, so that no former member can join.
fn flags(
    observed: &ObservedCluster,
    revision_bump: i64,
    incarnation: i64,
    operator: &str,
) -> Vec<String> {
    let cluster = &observed.cluster;
    let token = format!("{}-{incarnation}", cluster.uid);
    let mut flags = restore_flags(cluster, &token, revision_bump, operator);

    // A restore adds `revision_bump` to the backup's revision. If an earlier restore has done the
    // same, the result could repeat revisions that clients have already seen. So the restore also
    // gets the newest revision that the cluster is known to have had.
    let revision = observed.last_known_revision();
    if revision_bump > 0 && revision > 0 {
        flags.push(format!("--seen-revision={revision}"));
    }
    flags
}

fn uid_of(task: &MetaStoreTask) -> String {
    task.metadata.uid.clone().unwrap_or_default()
}
