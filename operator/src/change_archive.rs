//! Maintains the change archive of a backup, for the controller for backups. A Job archives the
//! cluster's changes until a later backup of the same schedule takes over, and a condition of the
//! backup reports its state.
//!
//! To find that later backup, this module also lists the backups of a schedule. The controller for
//! schedules uses the same list.

use k8s_openapi::api::batch::v1::Job;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{BackupStatus, MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreCluster};
use metastore_plan::backup::change_archive::{
    ChangeArchive, archive_condition, archive_ended_condition, needs_new_job, succeeding_backup,
};
use metastore_plan::backup::job::AfterFailure;
use metastore_plan::backup::{
    BackupPhase, ScheduledBackup, failure_message, has_succeeded, is_recreated,
};
use metastore_plan::build::backup_jobs::{
    change_archive_job, change_archive_job_name, has_former_certificate,
};
use metastore_plan::{BackupJob, ConditionUpdate, JobInputs};
use serde_json::json;

use crate::apply::{change_job, create_job, ignore_not_found, precondition_uid};
use crate::observe::{Reader, cluster, created, job_state, reachable_cluster, reachable_members};
use crate::rejection::is_rejected;

/// Label of a backup with the name of its schedule.
pub(crate) const SCHEDULE_LABEL: &str = "metastore.io/schedule";
/// Label of a backup that a schedule has started because the change archive of the previous one
/// could not continue. Its value is the number of consecutive such backups
/// ([`ScheduledBackup::replacement`]).
pub(crate) const REPLACEMENT_LABEL: &str = "metastore.io/replacement";

/// Returns the backups that a schedule manages, and separately its copies of them. Backups of
/// another cluster are left out: a former schedule with the same name may have made them.
pub(crate) async fn backups_of_schedule(
    client: Client,
    schedule: &MetaStoreBackupSchedule,
) -> kube::Result<(Vec<MetaStoreBackup>, Vec<MetaStoreBackup>)> {
    let namespace = schedule.namespace().unwrap_or_default();
    let name = schedule.name_any();
    let api: Api<MetaStoreBackup> = Api::namespaced(client, &namespace);
    let parameters = ListParams::default().labels(&format!("{SCHEDULE_LABEL}={name}"));
    let backups = api.list(&parameters).await?.items.into_iter();
    let backups = backups.filter(|backup| backup.spec.cluster_name == schedule.spec.cluster_name);
    let (originals, copies) = backups.partition(|backup| backup.spec.copy_of.is_none());
    Ok((without_recreated(originals), without_recreated(copies)))
}

/// Removes the backups whose objects were created again after the schedule had deleted them. The
/// schedule neither counts nor deletes those, because they look new although their data is old: see
/// [`is_recreated`].
fn without_recreated(mut backups: Vec<MetaStoreBackup>) -> Vec<MetaStoreBackup> {
    let all: Vec<_> = backups.iter().map(to_scheduled_backup).collect();
    backups.retain(|backup| !is_recreated(&to_scheduled_backup(backup), &all));
    backups
}

/// Returns the state of a backup as its schedule needs it.
pub(crate) fn to_scheduled_backup(backup: &MetaStoreBackup) -> ScheduledBackup {
    let replacement = backup.labels().get(REPLACEMENT_LABEL);
    let replacement = replacement.and_then(|number| number.parse().ok());
    let failure = backup.status.as_ref().and_then(failure_message);
    ScheduledBackup {
        name: backup.name_any(),
        started_at: created(backup),
        succeeded: has_succeeded(backup.status.as_ref()),
        failure: failure.map(str::to_owned),
        // The time in which the operator could not reach the API server does not count as running
        // time.
        progress: BackupPhase::of(backup.status.as_ref()).observed_since(crate::contact::since()),
        changes: ChangeArchive::for_backup(backup),
        replacement: replacement.unwrap_or_default(),
    }
}

/// Reconciles the Job that archives the changes since a backup with this status. Returns the new
/// condition of the archive. Returns `None`, which leaves the condition as it is, if the backup has
/// no file yet, if archiving is not requested or has ended, or if the cluster is hibernated or has
/// no members.
pub(crate) async fn reconcile_change_archive(
    client: Client,
    backup: &MetaStoreBackup,
    status: &BackupStatus,
    member_image: &str,
) -> kube::Result<Option<ConditionUpdate>> {
    let Some(revision) = status.revision else {
        return Ok(None);
    };
    if !ChangeArchive::for_backup(backup).may_continue() {
        return Ok(None);
    }

    let namespace = backup.namespace().unwrap_or_default();
    let name = change_archive_job_name(&backup.uid().unwrap_or_default());
    let reader = Reader::new(client.clone());
    let state = job_state(&reader, &namespace, &name).await?;
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), &namespace);
    let object = clusters.get_opt(&backup.spec.cluster_name).await?;

    if let Some(reason) =
        archive_end_reason(client.clone(), backup, status, object.is_some()).await?
    {
        if state.is_some() {
            let jobs: Api<Job> = Api::namespaced(client, &namespace);
            let suspend = Patch::Merge(json!({ "spec": { "suspend": true } }));
            ignore_not_found(jobs.patch(&name, &PatchParams::default(), &suspend).await)?;
        }
        return Ok(Some(archive_ended_condition(reason)));
    }

    // The Job is deleted if it was created from outdated specs. A later pass then creates another
    // one.
    if let (Some(state), Some(object)) = (&state, &object) {
        let desired = JobInputs::for_cluster(&cluster(object, member_image));
        if let Some(change) = state.next_change(&desired, AfterFailure::Keep) {
            change_job(client.clone(), &namespace, &change).await?;
        }
    }

    let members = object.as_ref().map(reachable_members).unwrap_or_default();
    match (state, object) {
        (Some(state), Some(object)) if !members.is_empty() => {
            delete_outdated_job(client, &object, &state).await?;
            Ok(Some(archive_condition(&state)))
        }
        (None, Some(object)) if !members.is_empty() => {
            let Some(cluster) = reachable_cluster(&reader, &object, member_image).await? else {
                return Ok(None);
            };
            let job = change_archive_job(&cluster, backup, &members, revision);
            let pending_reason = match create_job(client, &cluster, &job).await {
                Err(kube::Error::Api(status)) if is_rejected(&status) => Some(status.message),
                applied => applied.map(|()| None)?,
            };
            Ok(Some(archive_condition(&BackupJob {
                pending_reason,
                ..BackupJob::default()
            })))
        }
        _ => Ok(None),
    }
}

/// Deletes the archiver's Job if it has lost its pod, or if it mounts the Secrets of a former
/// issuer or of a cancelled change of the issuer. The volumes of a Job cannot be changed, so it has
/// to be replaced.
///
/// The next pass creates another Job, which continues the archive. The deletion does not wait for
/// the former pod, whose node may never confirm that it has ended.
async fn delete_outdated_job(
    client: Client,
    object: &MetaStoreCluster,
    state: &BackupJob,
) -> kube::Result<()> {
    let cluster = cluster(object, "");
    let name = &state.name;
    let jobs: Api<Job> = Api::namespaced(client, &cluster.namespace);
    let job = jobs.get_opt(name).await?;
    let Some(job) = job.filter(|job| needs_new_job(state) || has_former_certificate(&cluster, job))
    else {
        return Ok(());
    };

    let parameters = DeleteParams {
        preconditions: precondition_uid(&job.uid().unwrap_or_default()).preconditions,
        ..DeleteParams::background()
    };
    ignore_not_found(jobs.delete(name, &parameters).await)
}

/// Returns why the change archive of a backup is no longer needed; `None` if it is still needed.
async fn archive_end_reason(
    client: Client,
    backup: &MetaStoreBackup,
    status: &BackupStatus,
    has_cluster: bool,
) -> kube::Result<Option<String>> {
    if !has_cluster {
        return Ok(Some("the cluster was deleted".into()));
    }
    if has_succeeded(Some(status)) == Some(false) {
        return Ok(Some("the backup failed".into()));
    }

    // A backup without a schedule has no successor, so only the two causes above end its archive.
    let Some(name) = backup.labels().get(SCHEDULE_LABEL) else {
        return Ok(None);
    };
    let namespace = backup.namespace().unwrap_or_default();
    let schedules: Api<MetaStoreBackupSchedule> = Api::namespaced(client.clone(), &namespace);
    let schedule = schedules.get_opt(name).await?.filter(|schedule| {
        let spec = &schedule.spec;
        let cluster = &backup.spec.cluster_name;
        spec.continuous.is_some() && !spec.suspended && spec.cluster_name == *cluster
    });
    let Some(schedule) = schedule else {
        return Ok(Some(format!("the schedule {name} no longer requests it")));
    };

    let (backups, _) = backups_of_schedule(client, &schedule).await?;
    let states: Vec<_> = backups.iter().map(to_scheduled_backup).collect();
    let backup_name = backup.name_any();
    // `backups_of_schedule` leaves out a backup whose object was created again after its deletion.
    if states.iter().all(|state| state.name != backup_name) {
        return Ok(Some(format!("the schedule {name} has later backups")));
    }
    // The successor is a later, successful backup. Usually its own archive must be running before
    // it takes over.
    let successor = succeeding_backup(&states, &backup_name);
    Ok(successor.map(|later| format!("{} has taken over", later.name)))
}
