//! Interprets the Jobs and backups of a restore for the observation of a cluster: the progress that
//! a Job's containers report, and the file that is restored. It also selects the objects that the
//! step which gives a new cluster its initial data has to create.

use metastore_crd::{MetaStoreBackup, MetaStoreTask, RecoveryTarget};
use metastore_plan::backup::change_archive::ChangeArchive;
use metastore_plan::backup::{
    FIND_CONTAINER, RESTORE_CONTAINER, backup_destination, file_in, location, source_location,
};
use metastore_plan::build::backup_jobs::{migration_objects, restore, restore_name};
use metastore_plan::{BackupFile, BackupJob, ClusterObject, ObservedCluster, RestoreProgress};
use serde_json::Value;

use super::tasks::restore_task;

/// Returns the progress of a Job that restores data. On success, the message of its container is
/// the ID of the volume that it has restored into.
pub(crate) fn progress(job: &BackupJob) -> RestoreProgress {
    // If the search for a backup has failed, the container that restores has not started, and the
    // search has the error.
    let search = job.container_results.get(FIND_CONTAINER);
    let search = search.filter(|result| !result.succeeded);
    let container_result = job.container_results.get(RESTORE_CONTAINER).or(search);
    // `job.result` is `None` until the Job has ended, so a failed container is not final before
    // that. A Job that has succeeded without a result of its container counts as failed, because
    // the ID of the volume is unknown.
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

/// Returns the location of the backup that is being restored, if one of the `jobs` has searched for
/// it. A Job does so if the source asks for the newest backup of a cluster instead of naming a
/// file.
pub(crate) fn selected_backup(
    cluster: &ClusterObject,
    jobs: &[BackupJob],
    tasks: &[MetaStoreTask],
) -> Option<String> {
    jobs.iter().find_map(|job| {
        let (file, _) = job.found_backup()?;
        // The Job restores either the initial data of a new cluster, or the backup of a task.
        let source = if job.name == restore_name(cluster) {
            cluster.spec.bootstrap.as_ref()?.restore.as_ref()?
        } else {
            &restore_task(tasks)?.1.source
        };
        Some(location(&file_in(&source_location(source), file)))
    })
}

/// Returns the file of a backup, to be used with all its archived changes: the default target has
/// no limit.
pub(crate) fn file_of(backup: MetaStoreBackup) -> BackupFile {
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
