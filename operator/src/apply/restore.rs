//! Executes the steps of a restore or a migration. The data goes either into a new cluster, or in
//! place of the data of a running one. Jobs do the actual work: these steps create them, and record
//! their result.

use k8s_openapi::api::core::v1::Pod;
use kube::core::Status;
use metastore_crd::{BackupSource, MetaStoreClusterStatus, MetaStoreTask, VolumeStatus};
use metastore_plan::build::INCARNATION_ANNOTATION;
use metastore_plan::build::backup_jobs::{first_claim, restore_job, restore_trial_job};
use metastore_plan::names::SWITCH_OVER_ANNOTATION;
use metastore_plan::volumes::copied::is_copy;
use metastore_plan::{BackupFile, InPlaceRestore, RestoreProgress};
use serde_json::{Value, json};

use super::error::Error;
use super::jobs::create_job;
use super::objects::apply;
use super::pass::Pass;
use super::stateful_set;
use crate::observe::{initial_data_objects, restore_task, restored_operator_user};

/// Creates the first member's claim, and the Job that restores or migrates data into it.
pub(super) async fn restore_initial_data(pass: &Pass<'_>) -> kube::Result<()> {
    let objects = initial_data_objects(pass.observed(), &operator_user(pass)?);
    apply_all(pass, &objects).await
}

/// Returns the user as which members authenticate the operator. The Job gives that user its
/// permissions in the restored data. If the certificate has no common name, the error has the form
/// of a rejection by the API server, so that it is reported as one.
pub(super) fn operator_user(pass: &Pass<'_>) -> kube::Result<String> {
    restored_operator_user(pass.cluster(), &pass.outcome.tls).map_err(|error| {
        let status = Status::failure(&error, "Invalid").with_code(422);
        kube::Error::Api(status.boxed())
    })
}

/// Tells the pod of a migration, through an annotation, that the clients of the source are stopped.
pub(super) async fn switch_over(pass: &Pass<'_>, pod: &str) -> kube::Result<()> {
    let patch = json!({ "metadata": { "annotations": { SWITCH_OVER_ANNOTATION: "true" } } });
    pass.patch::<Pod>(pod, patch).await
}

/// Creates the Job that tests whether a backup can replace the cluster's data. `incarnation` is the
/// one that the restored data will have.
pub(super) async fn try_restore(pass: &Pass<'_>, incarnation: i64) -> Result<(), Error> {
    let observed = pass.observed();
    let operator = operator_user(pass)?;
    let (task, source, backup) = ready_backup(pass, |restore| &restore.trial)?;
    let job = restore_trial_job(observed, task, source, backup, incarnation, &operator);
    Ok(create_job(pass.client(), &observed.cluster, &job).await?)
}

/// Creates the Job that restores a backup next to the first member's data, and the first member's
/// claim if that is missing.
pub(super) async fn prepare_restore(pass: &Pass<'_>, incarnation: i64) -> Result<(), Error> {
    let observed = pass.observed();
    let operator = operator_user(pass)?;
    let (task, source, backup) = ready_backup(pass, |restore| &restore.restoration)?;
    let is_missing = !observed.claims.contains_key(&0);
    let claim = is_missing.then(|| first_claim(&observed.cluster));
    let job = restore_job(observed, task, source, backup, incarnation, &operator);
    let objects: Vec<Value> = claim.into_iter().chain([job]).collect();
    Ok(apply_all(pass, &objects).await?)
}

/// Returns the task of an in-place restore, its source and its backup, if a Job for it can start.
/// `progress` selects the Job: the trial, or the restore itself. Otherwise the step does not fit
/// the observation, and the error is `Outdated`.
fn ready_backup<'a>(
    pass: &'a Pass<'_>,
    progress: fn(&InPlaceRestore) -> &RestoreProgress,
) -> Result<(&'a MetaStoreTask, &'a BackupSource, &'a BackupFile), Error> {
    let progress = pass.observed().in_place_restore.as_ref().map(progress);
    match (restore_task(&pass.observation.tasks), progress) {
        (Some((task, restore)), Some(RestoreProgress::Ready(backup))) => {
            Ok((task, &restore.source, backup))
        }
        _ => Err(Error::Outdated),
    }
}

async fn apply_all(pass: &Pass<'_>, objects: &[Value]) -> kube::Result<()> {
    for object in objects {
        if object["kind"] == "Job" {
            create_job(pass.client(), pass.cluster(), object).await?
        } else {
            apply(pass.client(), object).await?
        }
    }
    Ok(())
}

/// Records that the cluster uses the restored data from now on.
pub(super) async fn record_restored_data(
    pass: &Pass<'_>,
    incarnation: i64,
    volume: &str,
) -> kube::Result<()> {
    pass.update_status(|status| {
        reset_status(status, incarnation, volume);
        // The status of a copy refers to the pod templates of the original cluster. A failed
        // rollout must not return to one of those.
        if is_copy(pass.observed()) {
            status.rollout = None;
        }
    })
    .await
}

/// Resets what the status has recorded about the former data. `volume` is the ID of the first
/// member's volume, which has the restored data. It is recorded without a number of founders, so
/// that no new cluster is bootstrapped on it. The other volumes are recorded later, when their pods
/// have reported them as empty.
fn reset_status(status: &mut MetaStoreClusterStatus, incarnation: i64, volume: &str) {
    status.incarnation = Some(incarnation);
    status.volumes = vec![VolumeStatus {
        ordinal: 0,
        id: volume.to_owned(),
        founders: None,
    }];
    status.members.clear();
    status.survivor = None;
    status.compaction = None;
    status.revisions.clear();
}

/// Makes the StatefulSet create pods that use the restored data. The number of replicas and the
/// incarnation change in one request, so that no pod is created with the former data in between.
pub(super) async fn start_on_restored_data(pass: &Pass<'_>, replicas: i32) -> Result<(), Error> {
    let incarnation = pass.observed().record.incarnation.to_string();
    let template =
        json!({ "metadata": { "annotations": { INCARNATION_ANNOTATION: incarnation } } });
    let spec = json!({ "replicas": replicas, "template": template });
    stateful_set::patch(pass, spec).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resetting_the_status_removes_the_members_but_not_the_cluster_id() {
        let status = json!({
            "clusterId": "7",
            "volumes": [{ "ordinal": 0, "id": "a", "founders": 2 }, { "ordinal": 1, "id": "b", "founders": 2 }],
            "members": [{ "name": "orders-0" }, { "name": "orders-1" }],
            "keptClaims": ["c"],
        });
        let mut status: MetaStoreClusterStatus = serde_json::from_value(status).unwrap();
        reset_status(&mut status, 9, "a");
        let expected = json!({
            "clusterId": "7",
            "incarnation": 9,
            "volumes": [{ "ordinal": 0, "id": "a" }],
            "keptClaims": ["c"],
            "replicas": 0,
            "readyReplicas": 0,
            "updatedMembers": 0,
        });
        assert_eq!(json!(status), expected);
    }
}
