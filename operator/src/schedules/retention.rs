//! Deletes the expired backups of a schedule, except those that are still needed. The controller
//! for schedules calls this in each pass. A deletion takes several passes: a Job deletes the file,
//! and only then is the object deleted.

use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{BackupRetention, MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreCluster};
use metastore_plan::backup::in_use::{KeptBackup, kept_backup};
use metastore_plan::backup::job::AfterFailure;
use metastore_plan::backup::{
    REMOVE_CONTAINER, ScheduledBackup, expired, is_needed_for_former_cluster,
};
use metastore_plan::build::backup_jobs::{remove, remove_name};
use metastore_plan::{ClusterObject, ConditionUpdate, JobAction, JobChange, JobInputs};

use super::{Context, backup_problem, delete_object};
use crate::apply::{change_job, create_job};
use crate::observe::{Reader, cluster_for_jobs, created, job_state};
use crate::rejection::rejection_message;

/// What has become of the expired backups in one reconcile pass.
#[derive(Default)]
pub(super) struct Deletions {
    /// Whether a deletion needs another pass.
    pub(super) is_in_progress: bool,
    /// The condition that reports a failed deletion, if there is one.
    pub(super) problem: Option<ConditionUpdate>,
    /// The expired backups that are kept because they are still needed.
    pub(super) kept: Vec<KeptBackup>,
}

/// Returns the backups that have expired. `states` describes the same `backups`, in the form that
/// the plan needs.
pub(super) fn expired_backups<'a>(
    backups: &'a [MetaStoreBackup],
    states: &[ScheduledBackup],
    retention: &BackupRetention,
) -> Vec<&'a MetaStoreBackup> {
    let expired = expired(states, retention, Timestamp::now().as_second());
    let is_expired = |backup: &&MetaStoreBackup| {
        let name = backup.name_any();
        expired.iter().any(|state| state.name == name)
    };
    backups.iter().filter(is_expired).collect()
}

/// Takes the next step in deleting each of the `expired` backups. `all` has the schedule's backups
/// and copies. `states` has the states of the backups, and then those of the copies.
pub(super) async fn delete_expired(
    schedule: &MetaStoreBackupSchedule,
    mut expired: Vec<&MetaStoreBackup>,
    all: &[&MetaStoreBackup],
    states: [&[ScheduledBackup]; 2],
    context: &Context,
) -> kube::Result<Deletions> {
    let mut deletions = Deletions::default();
    if expired.is_empty() {
        return Ok(deletions);
    }

    let jobs = &context.jobs;
    let client = &jobs.client;
    let namespace = schedule.namespace().unwrap_or_default();
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), &namespace);
    let Some(object) = clusters.get_opt(&schedule.spec.cluster_name).await? else {
        // Without its cluster no new backup is created, and the old ones may be the only data.
        return Ok(deletions);
    };

    let cluster_created = created(&object);
    let now = Timestamp::now().as_second();
    expired.retain(|backup| {
        !is_last_of_former_cluster(schedule, backup, states, cluster_created, now)
    });
    if expired.is_empty() {
        return Ok(deletions);
    }

    // Nothing is deleted until it is known which backups are in use.
    let Some(references) = context.restores.references(client, &namespace).await? else {
        deletions.is_in_progress = true;
        return Ok(deletions);
    };

    let reader = Reader::new(client.clone());
    let cluster = cluster_for_jobs(&reader, &object, &jobs.member_image, jobs.assigns_ids).await?;
    for backup in expired {
        // A backup is kept if a restore or a copy needs it, unless it is too late to stop its
        // deletion.
        if let Some(kept) = kept_backup(backup, all, &references)
            && cancel_deletion(client, backup).await?
        {
            deletions.kept.push(kept);
            continue;
        }
        let problem = delete_backup(client, &cluster, backup).await?;
        deletions.problem = problem.or(deletions.problem);
        deletions.is_in_progress = true;
    }
    Ok(deletions)
}

/// Cancels the deletion of a backup that is needed again, by deleting the Job that would delete its
/// file. Returns whether the backup can be kept. It cannot if that Job is running or has succeeded,
/// because the object would then remain without its file.
async fn cancel_deletion(client: &Client, backup: &MetaStoreBackup) -> kube::Result<bool> {
    let namespace = backup.namespace().unwrap_or_default();
    let name = remove_name(&backup.uid().unwrap_or_default());
    let Some(job) = job_state(&Reader::new(client.clone()), &namespace, &name).await? else {
        return Ok(true);
    };
    if job.is_working || job.result == Some(Ok(())) {
        return Ok(false);
    }

    if !job.is_terminating {
        let change = JobChange {
            job: job.name,
            uid: job.uid,
            action: JobAction::Delete,
        };
        change_job(client.clone(), &namespace, &change).await?;
    }
    Ok(true)
}

/// Returns whether an expired backup is kept because it is one of the last of a former cluster with
/// the same name. The current cluster may be empty, and its backups must not displace those with
/// data. `cluster_created` is the Unix time at which the current cluster was created.
fn is_last_of_former_cluster(
    schedule: &MetaStoreBackupSchedule,
    backup: &MetaStoreBackup,
    [backups, copies]: [&[ScheduledBackup]; 2],
    cluster_created: i64,
    now: i64,
) -> bool {
    let (states, retention) = match (&backup.spec.copy_of, &schedule.spec.copies) {
        (Some(_), Some(copy_spec)) => (copies, &copy_spec.retention),
        _ => (backups, &schedule.spec.retention),
    };
    is_needed_for_former_cluster(&backup.name_any(), states, retention, cluster_created, now)
}

/// Takes the next step to delete a backup. Returns the problem, if there is one.
pub(super) async fn delete_backup(
    client: &Client,
    cluster: &ClusterObject,
    backup: &MetaStoreBackup,
) -> kube::Result<Option<ConditionUpdate>> {
    let namespace = &cluster.namespace;
    let uid = backup.uid().unwrap_or_default();
    let name = backup.name_any();
    let file_problem =
        |error: String| backup_problem(format!("the file of {name} could not be deleted: {error}"));
    let reader = Reader::new(client.clone());
    let Some(job) = job_state(&reader, namespace, &remove_name(&uid)).await? else {
        let created = create_job(client.clone(), cluster, &remove(cluster, backup)).await;
        return Ok(rejection_message(created)?.map(file_problem));
    };

    // A Job that is stuck or has failed is replaced if the cluster's settings for pods have
    // changed.
    if let Some(change) = job.next_change(&JobInputs::for_cluster(cluster), AfterFailure::Retry) {
        change_job(client.clone(), namespace, &change).await?;
    }

    // The Job has no result until it has ended. Meanwhile the only problem is a cause that keeps it
    // from starting.
    match job.result {
        None => Ok(job.pending_reason.map(file_problem)),
        Some(Ok(())) => delete_object(&Api::namespaced(client.clone(), namespace), backup).await,
        // The failed Job expires after a day. A later pass then creates another one, which tries
        // again.
        Some(Err(error)) => {
            let container = job.container_results.get(REMOVE_CONTAINER);
            let error = container.map_or(error, |container| container.message.clone());
            Ok(Some(file_problem(error)))
        }
    }
}
