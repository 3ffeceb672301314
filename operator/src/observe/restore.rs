//! Initial data of a new cluster, from a backup or another cluster: progress of the restore or
//! migration, and its objects. The submodule handles in-place restores.

mod in_place;

use kube::ResourceExt as _;
use metastore_crd::{BackupSource, Destination, MetaStoreBackup, MetaStoreTask, RecoveryTarget};
use metastore_plan::backup::change_archive::ChangeArchive;
use metastore_plan::backup::{
    FIND_CONTAINER, RESTORE_CONTAINER, backup_destination, file_in, has_succeeded, is_restorable,
    location, source_location,
};
use metastore_plan::build::backup_jobs::{
    migration_objects, restore, restore_job_name, restore_name, restore_trial_job_name,
};
use metastore_plan::{
    BackupFile, BackupJob, BackupSearch, ClusterObject, ObservedCluster, RecordedState,
    RestoreProgress, TaskKind,
};
use serde_json::Value;

use super::reader::Reader;
use super::{active_task, jobs, migration};
pub(crate) use in_place::{in_place_restore, restore_task};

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

/// Returns the progress of the Job that restores a backup, or whether it can start.
async fn job_progress(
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

/// Returns the progress of a Job that restores data. On success, the message of its container is
/// the ID of the volume that it has restored into.
fn progress(job: &BackupJob) -> RestoreProgress {
    // If the search for a backup has failed, the container that restores has not started, and the
    // search has the error.
    let search = job.container_results.get(FIND_CONTAINER);
    let search = search.filter(|result| !result.succeeded);
    let container_result = job.container_results.get(RESTORE_CONTAINER).or(search);
    match (container_result, &job.result) {
        (Some(result), Some(Ok(()))) if result.succeeded => {
            RestoreProgress::Done(result.message.clone())
        }
        (Some(result), Some(_)) => RestoreProgress::Failed(result.message.clone()),
        (None, Some(Err(message))) => RestoreProgress::Failed(message.clone()),
        (None, Some(Ok(()))) => RestoreProgress::Failed("its pods were deleted".into()),
        (_, None) => RestoreProgress::Running,
    }
}

/// Returns the backup file of a source, if it is complete as far as is known.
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

/// Returns the location of the backup that is being restored, if one of the `jobs` has found it by
/// the name of its cluster.
pub(crate) fn selected_backup(
    cluster: &ClusterObject,
    jobs: &[BackupJob],
    tasks: &[MetaStoreTask],
) -> Option<String> {
    jobs.iter().find_map(|job| {
        let (file, _) = job.found_backup()?;
        let source = if job.name == restore_name(cluster) {
            cluster.spec.bootstrap.as_ref()?.restore.as_ref()?
        } else {
            &restore_task(tasks)?.1.source
        };
        Some(location(&file_in(&source_location(source), file)))
    })
}

/// Returns the file that a Job has found for a source; `None` if it did not search for one, or has
/// not found it yet.
async fn selected_file(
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
/// corrupt.
pub(crate) async fn completed_backup_file(
    reader: &Reader,
    namespace: &str,
    name: &str,
) -> kube::Result<Option<BackupFile>> {
    let backup = reader.get::<MetaStoreBackup>(namespace, name).await?;
    let completed = backup.filter(|backup| has_succeeded(backup.status.as_ref()) == Some(true));
    Ok(completed.map(file_of))
}

fn file_of(backup: MetaStoreBackup) -> BackupFile {
    BackupFile {
        file: backup_destination(&backup),
        search: None,
        until: ChangeArchive::may_have_changes(&backup).then(RecoveryTarget::default),
        sha256: backup.status.and_then(|status| status.sha256),
    }
}

/// Returns the Job that restores a backup or migrates another cluster's data, and the claim for the
/// first member unless it exists. Empty if neither is possible now. `operator` is the user as which
/// members authenticate the operator.
pub(crate) fn initial_data_objects(observed: &ObservedCluster, operator: &str) -> Vec<Value> {
    let cluster = &observed.cluster;
    let bootstrap = cluster.spec.bootstrap.clone().unwrap_or_default();
    let mut objects: Vec<_> = match (&observed.restoration, bootstrap.restore, bootstrap.migrate) {
        (Some(RestoreProgress::Ready(file)), Some(source), _) => {
            restore(cluster, &source, file, operator).into()
        }
        (Some(RestoreProgress::MigrationPending), _, Some(source)) => {
            migration_objects(cluster, &source, operator).into()
        }
        _ => Vec::new(),
    };

    // An existing claim is not applied again. A user may have created it with another size or
    // class, which cannot be changed.
    let has_claim = observed.claims.contains_key(&0);
    objects.retain(|object| !has_claim || object["kind"] != "PersistentVolumeClaim");
    objects
}

#[cfg(test)]
mod tests {
    use metastore_plan::ContainerResult;

    use super::*;

    #[test]
    fn derives_the_restore_progress_from_its_job() {
        use RestoreProgress::{Done, Failed, Running};

        let failed = |message: &str| Some(Err(message.to_owned()));
        // The result of the Job, and the container that has terminated with the message "out".
        for (result, container, expected) in [
            (None, None, Running),
            (None, Some(("restore", false)), Running),
            (failed("no"), Some(("restore", false)), Failed("out".into())),
            (
                failed("late"),
                Some((FIND_CONTAINER, false)),
                Failed("out".into()),
            ),
            (failed("late"), None, Failed("late".into())),
            (Some(Ok(())), Some(("restore", true)), Done("out".into())),
        ] {
            let mut job = BackupJob {
                result,
                ..BackupJob::default()
            };
            if let Some((name, succeeded)) = container {
                let message = "out".into();
                let result = ContainerResult { succeeded, message };
                job.container_results.insert(name.into(), result);
            }
            assert_eq!(progress(&job), expected, "{:?}, {container:?}", job.result);
        }
    }
}
