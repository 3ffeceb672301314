//! Deletes, patches and expands the PersistentVolumeClaims of a cluster's members, for the steps
//! and writes of a reconcile pass.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use metastore_plan::build::SIZE_ANNOTATION;
use metastore_plan::{ClusterObject, Ordinal};
use serde_json::{Value, json};

use super::objects::{ignore_not_found, precondition_uid};
use super::pass::Pass;

/// Deletes the claim of an ordinal, whose UID is `claim`, and then its pod. Kubernetes completes
/// the deletion of the claim when the pod has terminated, and the StatefulSet creates both again.
/// `between_writes` lets tests simulate a crash.
pub(super) async fn delete_volume(
    pass: &Pass<'_>,
    ordinal: Ordinal,
    claim: &str,
    between_writes: impl FnOnce(),
) -> kube::Result<()> {
    let name = pass.observed().name_of(ordinal);
    let claims: Api<PersistentVolumeClaim> = pass.api();
    let deleted = claims
        .delete(&format!("data-{name}"), &precondition_uid(claim))
        .await;
    ignore_not_found(deleted)?;

    let Some(pod) = pass.observed().pods.get(&ordinal) else {
        return Ok(());
    };
    between_writes();
    let pods: Api<Pod> = pass.api();
    ignore_not_found(pods.delete(&name, &precondition_uid(&pod.uid)).await)
}

/// Changes the metadata of a claim.
pub(super) async fn patch(
    client: Client,
    cluster: &ClusterObject,
    ordinal: Ordinal,
    patch: &Value,
) -> kube::Result<()> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client, &cluster.namespace);
    let name = format!("data-{}", cluster.name_of(ordinal));
    let patch = Patch::Merge(patch);
    claims
        .patch(&name, &PatchParams::default(), &patch)
        .await
        .map(drop)
}

/// Expands a claim to the size in the spec. With a dry run in `parameters`, it only checks whether
/// the expansion is allowed. Unlike a look at the storage class, a dry run also considers quotas
/// and policies, and needs no cluster-wide permission.
pub(super) async fn expand(
    client: Client,
    cluster: &ClusterObject,
    ordinal: Ordinal,
    uid: &str,
    parameters: PatchParams,
) -> kube::Result<()> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client, &cluster.namespace);
    let size = json!({ "requests": { "storage": cluster.spec.storage.size } });
    let annotations = json!({ SIZE_ANNOTATION: cluster.spec.storage.size });
    let patch = json!({ "metadata": { "uid": uid, "annotations": annotations }, "spec": { "resources": size } });
    let name = format!("data-{}-{ordinal}", cluster.name);
    claims
        .patch(&name, &parameters, &Patch::Merge(patch))
        .await
        .map(drop)
}
