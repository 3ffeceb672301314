//! The controller for MetaStoreBackups. It creates the Job that writes a backup, and reports the
//! result of that Job in the backup's status. If the backup requests a change archive, a second Job
//! archives the changes since the backup (`change_archive.rs`).
//!
//! A backup with `copyOf` is a copy: its Job copies the files of another backup, the original,
//! instead of reading from the members.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{BackupStatus, ConditionType, MetaStoreBackup, MetaStoreCluster};
use metastore_plan::backup::change_archive::ChangeArchive;
use metastore_plan::backup::job::AfterFailure;
use metastore_plan::backup::{
    Verification, backup_destination, conditions, location, status_for_spec,
};
use metastore_plan::build::backup_jobs::{copy_job, save, save_name};
use metastore_plan::status::readiness::Readiness;
use metastore_plan::{BackupFile, BackupJob, ClusterObject, JobAction, JobInputs};
use serde_json::Value;

use crate::apply::{change_job, create_job, write_status};
use crate::arguments::Arguments;
use crate::change_archive::reconcile_change_archive;
use crate::conditions::{condition, readiness_conditions};
use crate::namespace_lease::NamespaceLeases;
use crate::observe::{
    Reader, cluster, cluster_for_jobs, completed_backup_file, job_state, reachable_cluster,
    reachable_members,
};
use crate::rejection::is_rejected;
use crate::runtime::{JobContext, drive_controller, namespaced_api, new_controller};

/// Time until a running backup is reconciled again if no event triggers it earlier.
const REQUEUE_INTERVAL: Duration = Duration::from_secs(10);
/// Condition message of a backup that has not started.
const NO_MEMBER_MESSAGE: &str = "the cluster has no members to back up";

/// Runs the controller for backups until the process shuts down.
pub(crate) async fn run_controller(
    client: Client,
    arguments: &Arguments,
    leases: &Arc<NamespaceLeases>,
) {
    let controller = new_controller::<MetaStoreBackup>(&client, arguments)
        .owns(
            namespaced_api::<Job>(&client, arguments),
            watcher::Config::default(),
        )
        .run(
            leases.guard(reconcile),
            error_policy,
            JobContext::new(client, arguments),
        );
    drive_controller(controller, "reconciling a backup again").await;
}

fn error_policy(backup: Arc<MetaStoreBackup>, error: &kube::Error, _: Arc<JobContext>) -> Action {
    tracing::warn!(backup = backup.name_any(), %error, "failed to reconcile a backup");
    Action::requeue(REQUEUE_INTERVAL)
}

/// Runs one pass for a backup: starts or maintains its Jobs, and writes its status.
async fn reconcile(backup: Arc<MetaStoreBackup>, context: Arc<JobContext>) -> kube::Result<Action> {
    // A backup without a file starts again with an empty status if its spec has changed. It is done
    // when its Job has ended and no more changes can be archived.
    let before = status_for_spec(&backup);
    let is_done =
        before.completed_at.is_some() && !ChangeArchive::for_backup(&backup).may_continue();
    let client = &context.client;
    let now = Time(Timestamp::now());

    if backup.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    if is_done {
        // Earlier versions of the operator did not report whether a backup is ready, so that
        // condition is added to their backups.
        if ConditionType::Ready.find_in(&before.conditions).is_none() {
            write_backup_status(client, &backup, before, &now).await?;
        }
        return Ok(Action::await_change());
    }

    let namespace = backup.namespace().unwrap_or_default();
    let mut after = before.clone();
    if before.completed_at.is_none() {
        let name = save_name(&backup.uid().unwrap_or_default());
        let job = match job_state(&Reader::new(client.clone()), &namespace, &name).await? {
            Some(job) => Ok(maintain_job(&backup, job, &context).await?),
            None => {
                let original = source_file(&backup, client.clone()).await?;
                // The copy has archived changes only if its original has some. That is recorded
                // now, for restores from the copy.
                after.may_have_changes = original.as_ref().map(|original| original.until.is_some());
                start_job(&backup, original.as_ref(), &context).await?
            }
        };
        after = backup_status(&backup, &after, job, &now);
    }

    let image = &context.member_image;
    if let Some(update) = reconcile_change_archive(client.clone(), &backup, &after, image).await? {
        let generation = backup.metadata.generation.unwrap_or_default();
        let condition = condition(&before.conditions, update, generation, &now);
        after
            .conditions
            .retain(|former| former.type_ != condition.type_);
        after.conditions.push(condition);
    }

    write_backup_status(client, &backup, after, &now).await?;
    Ok(Action::requeue(REQUEUE_INTERVAL))
}

/// Adds the summary conditions, such as `Ready`, to a status, and writes it if it has changed.
async fn write_backup_status(
    client: &Client,
    backup: &MetaStoreBackup,
    status: BackupStatus,
    now: &Time,
) -> kube::Result<()> {
    let status = with_readiness(backup, status, now);
    if backup.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let mut backup = backup.clone();
    backup.status = Some(status);
    write_status(client.clone(), &backup).await.map(drop)
}

/// Replaces the summary conditions in a status by those that follow from its other conditions.
fn with_readiness(backup: &MetaStoreBackup, mut status: BackupStatus, now: &Time) -> BackupStatus {
    let generation = backup.metadata.generation.unwrap_or_default();
    let before = backup.status.iter().flat_map(|status| &status.conditions);
    let before: Vec<_> = before.cloned().collect();
    let ready = readiness_conditions(&before, Readiness::of_backup(&status), generation, now);
    let conditions = &mut status.conditions;
    conditions.retain(|condition| !ConditionType::is_summary(&condition.type_));
    status.conditions.extend(ready);
    status.observed_generation = Some(generation);
    status
}

/// Returns the file of the original if this backup is a copy, and the original is complete.
async fn source_file(backup: &MetaStoreBackup, client: Client) -> kube::Result<Option<BackupFile>> {
    let Some(name) = &backup.spec.copy_of else {
        return Ok(None);
    };
    let namespace = backup.namespace().unwrap_or_default();
    completed_backup_file(&Reader::new(client), &namespace, name).await
}

async fn cluster_of(
    backup: &MetaStoreBackup,
    client: Client,
) -> kube::Result<Option<MetaStoreCluster>> {
    let clusters = Api::namespaced(client, &backup.namespace().unwrap_or_default());
    clusters.get_opt(&backup.spec.cluster_name).await
}

/// Deletes the backup's Job if it was created from outdated specs, so that the next pass creates
/// another one, or ends its pod if only a sidecar still runs. A Job that has failed is not replaced
/// merely because the cluster's settings have changed. Returns the state of the Job afterwards.
async fn maintain_job(
    backup: &MetaStoreBackup,
    job: BackupJob,
    context: &JobContext,
) -> kube::Result<BackupJob> {
    let object = cluster_of(backup, context.client.clone()).await?;
    let cluster = object.map(|object| cluster(&object, &context.member_image));
    let desired = JobInputs::for_backup(cluster.as_ref(), backup);
    let Some(change) = job.next_change(&desired, AfterFailure::Keep) else {
        return Ok(job);
    };
    let namespace = backup.namespace().unwrap_or_default();
    change_job(context.client.clone(), &namespace, &change).await?;
    // A deleted Job was created for an earlier spec, so its result must not be reported. The
    // default is the state of a Job that has no result yet.
    Ok(match change.action {
        JobAction::Delete => BackupJob::default(),
        _ => job,
    })
}

/// Creates the Job, and returns the state of a Job that has no result yet. The inner error says why
/// the backup has not started.
async fn start_job(
    backup: &MetaStoreBackup,
    original: Option<&BackupFile>,
    context: &JobContext,
) -> kube::Result<Result<BackupJob, String>> {
    let Some(object) = cluster_of(backup, context.client.clone()).await? else {
        let name = &backup.spec.cluster_name;
        return Ok(Err(format!(
            "there is no MetaStoreCluster {name} in this namespace"
        )));
    };

    let Some((job, cluster)) = job(backup, original, &object, context).await? else {
        return Ok(Err(pending_message(backup)));
    };

    match create_job(context.client.clone(), &cluster, &job).await {
        Err(kube::Error::Api(status)) if is_rejected(&status) => Ok(Err(format!(
            "the Job could not be created: {}",
            status.message
        ))),
        applied => applied.map(|()| Ok(BackupJob::default())),
    }
}

/// Returns the Job to create, and the cluster in the form that the plan needs. Returns `None` as
/// long as the Job cannot start: the cluster is hibernated or has no members or no StatefulSet, or
/// the original of a copy is not complete.
async fn job(
    backup: &MetaStoreBackup,
    original: Option<&BackupFile>,
    object: &MetaStoreCluster,
    context: &JobContext,
) -> kube::Result<Option<(Value, ClusterObject)>> {
    let reader = Reader::new(context.client.clone());
    let image = &context.member_image;
    if backup.spec.copy_of.is_some() {
        let cluster = cluster_for_jobs(&reader, object, image, context.assigns_ids).await?;
        return Ok(original.map(|original| (copy_job(&cluster, backup, original), cluster)));
    }

    let members = reachable_members(object);
    if members.is_empty() {
        return Ok(None);
    }
    let cluster = reachable_cluster(&reader, object, image).await?;
    Ok(cluster.map(|cluster| (save(&cluster, backup, &members), cluster)))
}

/// Returns the condition message of a backup that has not started.
fn pending_message(backup: &MetaStoreBackup) -> String {
    let original = backup.spec.copy_of.as_ref();
    original.map_or_else(
        || NO_MEMBER_MESSAGE.to_owned(),
        |name| format!("{name} is not complete, or does not exist"),
    )
}

/// Returns the status of a backup whose Job is in this state. If the Job has not started, `job` is
/// an error that says why.
fn backup_status(
    backup: &MetaStoreBackup,
    before: &BackupStatus,
    job: Result<BackupJob, String>,
    now: &Time,
) -> BackupStatus {
    let mut status = before.clone();
    let started = before.started_at.as_ref().unwrap_or(now);
    status.started_at = job.is_ok().then(|| started.clone());
    let job = job.unwrap_or_else(|message| BackupJob {
        pending_reason: Some(message),
        ..BackupJob::default()
    });

    // The container that writes the file reports these values, possibly before the verification has
    // ended.
    if let Some(saved) = job.saved() {
        status.revision = Some(saved.revision);
        status.size_bytes = Some(saved.size_bytes);
        status.sha256 = Some(saved.sha256);
        status.version = Some(saved.version);
    }
    if status.revision.is_some() || job.result == Some(Ok(())) {
        status.location = Some(location(&backup_destination(backup)));
    }
    status.completed_at = job.result.is_some().then(|| now.clone());

    let generation = backup.metadata.generation.unwrap_or_default();
    // A copy needs no verification of its own: its Job compares it with the original before it
    // reports it as written.
    let verification = if backup.spec.verify && backup.spec.copy_of.is_none() {
        Verification::Requested
    } else {
        Verification::Skipped
    };
    let conditions = conditions(&job, verification).into_iter();
    // The condition of the change archive does not come from this Job, and is kept.
    status
        .conditions
        .retain(|former| former.type_ == ConditionType::Continuous.name());
    status
        .conditions
        .extend(conditions.map(|update| condition(&before.conditions, update, generation, now)));
    status
}

#[cfg(test)]
mod tests {
    use metastore_plan::ContainerResult;
    use metastore_plan::backup::{SAVE_CONTAINER, VERIFY_CONTAINER};
    use serde_json::json;

    use super::*;
    use crate::testing::resource;

    #[test]
    fn reports_the_file_before_it_is_verified() {
        let spec =
            json!({ "clusterName": "orders", "destination": { "claim": { "name": "backups" } } });
        let fields = json!({ "metadata": { "uid": "6f1c2a3b-0000" }, "spec": spec });
        let backup: MetaStoreBackup = resource("monday", fields);
        let now = Time(Timestamp::UNIX_EPOCH);
        let message = r#"{"revision":7,"sizeBytes":32,"sha256":"ab","version":"3.7.0","hash":1}"#;
        let success = |message: &str| ContainerResult {
            succeeded: true,
            message: message.into(),
        };
        let mut job = BackupJob::default();
        job.container_results
            .insert(SAVE_CONTAINER.into(), success(message));
        let pending = Err(pending_message(&backup));
        let waiting = backup_status(&backup, &BackupStatus::default(), pending, &now);
        assert_eq!(waiting.started_at, None);
        assert_eq!(waiting.conditions[0].message, NO_MEMBER_MESSAGE);
        let written = backup_status(&backup, &waiting, Ok(job.clone()), &now);
        assert_eq!(written.started_at, Some(now.clone()));
        assert_eq!(
            (written.revision, written.completed_at.clone()),
            (Some(7), None)
        );
        assert_eq!(
            written.location.as_deref(),
            Some("claim://backups/monday-6f1c2a3b.db.gz")
        );
        let describe = |status: &BackupStatus| -> Vec<String> {
            let conditions = status.conditions.iter();
            conditions
                .map(|condition| format!("{}={}", condition.type_, condition.status))
                .collect()
        };
        assert_eq!(describe(&written), ["Succeeded=True", "Verified=Unknown"]);

        job.container_results
            .insert(VERIFY_CONTAINER.into(), success("right"));
        job.result = Some(Ok(()));
        let verified = backup_status(&backup, &written, Ok(job), &now);
        assert_eq!(verified.completed_at, Some(now));
        assert_eq!(describe(&verified), ["Succeeded=True", "Verified=True"]);
    }

    #[test]
    fn copies_wait_for_the_original_and_are_not_verified() {
        let destination = json!({ "claim": { "name": "elsewhere" } });
        let spec =
            json!({ "clusterName": "orders", "copyOf": "monday", "destination": destination });
        let copy: MetaStoreBackup = resource("copy", json!({ "spec": spec }));
        let now = Time(Timestamp::UNIX_EPOCH);
        let pending = Err(pending_message(&copy));
        let waiting = backup_status(&copy, &BackupStatus::default(), pending, &now);
        let conditions = waiting.conditions.iter();
        let types: Vec<_> = conditions.map(|condition| &condition.type_).collect();
        assert_eq!(types, ["Succeeded"]);
        let message = &waiting.conditions[0].message;
        assert!(message.starts_with("monday is not complete"), "{message}");
    }
}
