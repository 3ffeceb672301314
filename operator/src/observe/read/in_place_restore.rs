//! Reads the progress of an in-place restore that a task requests, as part of the observation of a
//! cluster. Such a restore has two Jobs: the *trial* tests the backup while the members still run,
//! and the *restoration* writes the data. The Job that detaches a copy is reported in the same
//! form.

use kube::ResourceExt as _;
use metastore_crd::MetaStoreTask;
use metastore_plan::build::backup_jobs::{restore_job_name, restore_trial_job_name};
use metastore_plan::{ClusterObject, InPlaceRestore, RecordedState, RestoreProgress};

use super::jobs;
use super::reader::Reader;
use super::restore::{job_progress, selected_file};
use crate::observe::interpret::restore::progress;
use crate::observe::interpret::tasks::{self, restore_task};

/// Returns the progress of an in-place restore, or of detaching a copy. Returns `None` unless the
/// active task requests one of them and has started. It is also `None` once the cluster has taken
/// the resulting data into use.
pub(crate) async fn in_place_restore(
    reader: &Reader,
    cluster: &ClusterObject,
    record: &RecordedState,
    tasks: &[MetaStoreTask],
) -> kube::Result<Option<InPlaceRestore>> {
    if let Some(task) = tasks::active_task(tasks).filter(|task| task.spec.detach_copy.is_some()) {
        return detach_progress(reader, cluster, record, task).await;
    }

    // A restore counts only if the user has confirmed it with the UID of this cluster.
    let Some((task, restore)) =
        restore_task(tasks).filter(|(_, restore)| restore.confirm == cluster.uid)
    else {
        return Ok(None);
    };
    // The incarnation is the start time of the last task whose data the cluster has taken into use.
    // So if this task's start is not later than the incarnation, its Jobs are no longer needed.
    let started_at = tasks::task_state(task).started_at;
    if started_at.is_none_or(|started_at| started_at <= record.incarnation) {
        return Ok(None);
    }

    let namespace = &cluster.namespace;
    let uid = task.uid().unwrap_or_default();
    let trial_job = restore_trial_job_name(&uid);
    let restore_job = restore_job_name(&uid);
    let (trial, mut restoration) = tokio::try_join!(
        job_progress(reader, namespace, &trial_job, &restore.source),
        job_progress(reader, namespace, &restore_job, &restore.source)
    )?;
    // `Ready` means that the backup can be restored, and that the Job for it does not exist yet.
    if let RestoreProgress::Ready(backup) = &mut restoration
        && let Some(file) = selected_file(reader, namespace, &trial_job, &restore.source).await?
    {
        // If the trial has searched for the newest backup, the one that it has tested is restored,
        // even if there is a newer one by now.
        backup.file = file;
        backup.search = None;
    }
    Ok(Some(InPlaceRestore { trial, restoration }))
}

/// Returns the progress of the Job that detaches a copy; `None` before it exists, and after its
/// result is recorded.
async fn detach_progress(
    reader: &Reader,
    cluster: &ClusterObject,
    record: &RecordedState,
    task: &MetaStoreTask,
) -> kube::Result<Option<InPlaceRestore>> {
    let started_at = tasks::task_state(task).started_at;
    if started_at.is_none_or(|started_at| started_at <= record.incarnation) {
        return Ok(None);
    }

    let name = restore_job_name(&task.uid().unwrap_or_default());
    let job = jobs::job_state(reader, &cluster.namespace, &name).await?;
    // A trial only serves to keep the members running until the backup is known to be good. Those
    // of a copy are stopped anyway, so the one Job counts as both.
    Ok(job.map(|job| InPlaceRestore {
        trial: progress(&job),
        restoration: progress(&job),
    }))
}
