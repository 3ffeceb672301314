//! Executes the steps that change the pod of a member: telling it how to start, restarting it, and
//! deleting it by force.

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, EvictParams, Preconditions};
use metastore_plan::build::{
    ASSIGNED_VOLUME_ANNOTATION, INITIAL_CLUSTER_ANNOTATION, INITIAL_CLUSTER_STATE_ANNOTATION,
    initial_cluster,
};
use metastore_plan::{Ordinal, StartMode, budget};
use serde_json::json;

use super::objects::{ignore_not_found, precondition_uid};
use super::pass::Pass;
use crate::observe::is_ready;

/// Sets the annotations for which a pod with an empty volume waits. They say whether its member
/// founds a new cluster or joins the existing one, and with which other members. `pod` is the UID
/// of the pod, and `volume` is the ID of the blank volume on which it may start its member.
pub(super) async fn assign_volume(
    pass: &Pass<'_>,
    ordinal: Ordinal,
    pod: &str,
    volume: &str,
    mode: &StartMode,
) -> kube::Result<()> {
    let observed = pass.observed();
    let (members, state): (Vec<Ordinal>, _) = match mode {
        StartMode::NewCluster(initial_members) => ((0..*initial_members).collect(), "new"),
        StartMode::ExistingCluster(members) => (members.iter().copied().collect(), "existing"),
    };

    // The API server rejects a patch if the object's UID differs.
    let patch = json!({ "metadata": { "uid": pod, "annotations": {
        ASSIGNED_VOLUME_ANNOTATION: volume,
        INITIAL_CLUSTER_ANNOTATION: initial_cluster(observed, &members),
        INITIAL_CLUSTER_STATE_ANNOTATION: state,
    }}});
    pass.patch::<Pod>(&observed.name_of(ordinal), patch).await
}

/// Ends a pod, so that it restarts from the current template. It normally evicts the pod, which
/// respects the PodDisruptionBudget.
pub(super) async fn restart(pass: &Pass<'_>, ordinal: Ordinal, uid: &str) -> kube::Result<()> {
    let pods: Api<Pod> = pass.api();
    let name = pass.observed().name_of(ordinal);

    // If fewer pods are ready than the PodDisruptionBudget requires, it refuses all evictions, even
    // those that would bring the quorum back. So a pod that is not ready is then deleted instead.
    if budget::is_short(pass.observed()) {
        let pod = pods.get(&name).await?;
        if !is_ready(&pod) {
            // The request fails if the pod has become ready meanwhile.
            let unchanged = Preconditions {
                uid: Some(uid.to_owned()),
                resource_version: pod.metadata.resource_version,
            };
            let parameters = DeleteParams::default().preconditions(unchanged);
            return pods.delete(&name, &parameters).await.map(drop);
        }
    }

    let parameters = EvictParams {
        delete_options: Some(precondition_uid(uid)),
        ..EvictParams::default()
    };
    pods.evict(&name, &parameters).await.map(drop)
}

/// Deletes the pod with the UID `pod`, without waiting for its node to confirm that it has stopped.
pub(super) async fn force_delete(pass: &Pass<'_>, ordinal: Ordinal, pod: &str) -> kube::Result<()> {
    let pods: Api<Pod> = pass.api();
    let parameters = DeleteParams {
        grace_period_seconds: Some(0),
        ..precondition_uid(pod)
    };
    let name = pass.observed().name_of(ordinal);
    ignore_not_found(pods.delete(&name, &parameters).await)
}
