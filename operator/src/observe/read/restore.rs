//! Reads how far a restore or a migration has come, as part of the observation of a cluster. A Job
//! does that work, so the progress is that of the Job; before the Job exists, it is whether the
//! backup is ready. A new cluster gets its *initial data* in this way. `in_place_restore.rs` uses
//! the same functions for a running cluster.

use kube::ResourceExt as _;
use metastore_crd::{BackupSource, Destination, MetaStoreBackup, MetaStoreTask};
use metastore_plan::backup::{file_in, has_succeeded, is_restorable, source_location};
use metastore_plan::build::backup_jobs::{restore_job_name, restore_name, restore_trial_job_name};
use metastore_plan::{
    BackupFile, BackupJob, BackupSearch, ClusterObject, RecordedState, RestoreProgress, TaskKind,
};

use super::reader::Reader;
use super::{jobs, migration};
use crate::observe::interpret::restore::{file_of, progress};
use crate::observe::interpret::tasks::active_task;

/// Returns the progress of the restore or migration that gives a new cluster its initial data;
/// `None` for a cluster without initial data, or after the bootstrap.
pub(crate) async fn restore_progress(
    reader: &Reader,
    cluster: &ClusterObject,
    record: &RecordedState,
) -> kube::Result<Option<RestoreProgress>> {
    let Some(bootstrap) = &cluster.spec.bootstrap else {
        return Ok(None);
    };
    if record.is_bootstrapped() {
        return Ok(None);
    }

    let namespace = &cluster.namespace;
    let job = restore_name(cluster);
    let progress = match &bootstrap.restore {
        Some(source) => job_progress(reader, namespace, &job, source).await,
        None => migration_progress(reader, namespace, &job).await,
    };
    progress.map(Some)
}

/// Returns the progress of the Job that migrates another cluster's data.
async fn migration_progress(
    reader: &Reader,
    namespace: &str,
    job: &str,
) -> kube::Result<RestoreProgress> {
    let Some(state) = jobs::job_state(reader, namespace, job).await? else {
        return Ok(RestoreProgress::MigrationPending);
    };
    match progress(&state) {
        RestoreProgress::Running => {
            let follower = migration::migration_pod(reader, namespace, job).await?;
            Ok(RestoreProgress::Migrating(follower))
        }
        finished => Ok(finished),
    }
}

/// Returns the progress of the Job that restores a backup. If the Job does not exist, the result
/// says whether it could start: `Ready` with the file to restore, or `WaitingForBackup`.
pub(crate) async fn job_progress(
    reader: &Reader,
    namespace: &str,
    job: &str,
    source: &BackupSource,
) -> kube::Result<RestoreProgress> {
    if let Some(state) = jobs::job_state(reader, namespace, job).await? {
        return Ok(progress(&state));
    }
    let file = source_backup_file(reader, namespace, source).await?;
    Ok(file.map_or(RestoreProgress::WaitingForBackup, RestoreProgress::Ready))
}

/// Returns the backup file of a source. If the source names a MetaStoreBackup, the result is `None`
/// until that backup can be restored. A source that gives a location is not checked here.
async fn source_backup_file(
    reader: &Reader,
    namespace: &str,
    source: &BackupSource,
) -> kube::Result<Option<BackupFile>> {
    let Some(name) = &source.backup_name else {
        return Ok(Some(BackupFile {
            file: source_location(source),
            search: BackupSearch::for_source(source, namespace),
            sha256: None,
            until: source.until.clone(),
        }));
    };
    let backup = reader.get::<MetaStoreBackup>(namespace, name).await?;
    let restorable = backup.filter(|backup| is_restorable(backup.status.as_ref()));
    Ok(restorable.map(|backup| BackupFile {
        until: source.until.clone(),
        ..file_of(backup)
    }))
}

/// Returns the existing Jobs for the initial data and for the active task. The caller must read
/// them after it has read their progress. Otherwise the plan could use the result of a Job without
/// knowing that the Job still exists.
pub(crate) async fn restore_jobs(
    reader: &Reader,
    cluster: &ClusterObject,
    record: &RecordedState,
    tasks: &[MetaStoreTask],
) -> kube::Result<Vec<BackupJob>> {
    let mut names = Vec::new();
    if cluster.spec.bootstrap.is_some() && !record.is_bootstrapped() {
        names.push(restore_name(cluster));
    }
    let task = active_task(tasks).filter(|task| TaskKind::of(&task.spec).has_restore_jobs());
    if let Some(uid) = task.and_then(MetaStoreTask::uid) {
        names.extend([restore_trial_job_name(&uid), restore_job_name(&uid)]);
    }

    let mut existing = Vec::new();
    for name in names {
        existing.extend(jobs::job_state(reader, &cluster.namespace, &name).await?);
    }
    Ok(existing)
}

/// Returns the file that a Job has found for a source; `None` if it did not search for one, or has
/// not found it yet.
pub(crate) async fn selected_file(
    reader: &Reader,
    namespace: &str,
    job: &str,
    source: &BackupSource,
) -> kube::Result<Option<Destination>> {
    if source.newest.is_none() {
        return Ok(None);
    }
    let state = jobs::job_state(reader, namespace, job).await?;
    let found = state.as_ref().and_then(BackupJob::found_backup);
    Ok(found.map(|(file, _)| file_in(&source_location(source), file)))
}

/// Returns the file of a backup, with all archived changes, if it is complete and was not found
/// corrupt. A copy of the backup is made from it.
pub(crate) async fn completed_backup_file(
    reader: &Reader,
    namespace: &str,
    name: &str,
) -> kube::Result<Option<BackupFile>> {
    let backup = reader.get::<MetaStoreBackup>(namespace, name).await?;
    let completed = backup.filter(|backup| has_succeeded(backup.status.as_ref()) == Some(true));
    Ok(completed.map(file_of))
}
