//! Executes the steps that recover a cluster from one survivor, after it has lost its quorum for
//! good.
//!
//! The isolation pod is a separate pod on the survivor's volume, in which the survivor becomes the
//! only member of its cluster.

use k8s_openapi::api::core::v1::Pod;
use metastore_plan::Ordinal;
use metastore_plan::build::{isolation_pod, isolation_pod_name};
use serde_json::json;

use super::objects::{apply, ignore_not_found, precondition_uid};
use super::pass::Pass;
use super::stored_templates::last_stable_template;

/// Records from which member the cluster is recovered, and which claims of the others are retained.
pub(super) async fn record_survivor(
    pass: &Pass<'_>,
    survivor: Ordinal,
    retained_claims: &[String],
) -> kube::Result<()> {
    pass.update_status(|status| {
        status.survivor = Some(survivor);
        status.kept_claims.extend(retained_claims.iter().cloned());
    })
    .await
}

/// Creates the isolation pod, from the template that all members ran last if that is stored. It has
/// a scheduling gate, so it does not start yet.
pub(super) async fn create_isolation_pod(pass: &Pass<'_>, survivor: Ordinal) -> kube::Result<()> {
    let template = last_stable_template(pass.client(), pass.observed()).await?;
    let task = pass.observed().task.as_ref();
    // The task may request a number that is added to the revision, so that clients with a cache
    // read all data again.
    let bump = task.and_then(|task| task.spec.recover_quorum.as_ref()?.revision_bump);
    let pod = isolation_pod(pass.cluster(), survivor, template, bump);
    apply(pass.client(), &pod).await
}

/// Lets the isolation pod with the UID `pod` start, by removing its scheduling gate.
pub(super) async fn start_isolation_pod(pass: &Pass<'_>, pod: &str) -> kube::Result<()> {
    let patch = json!({ "metadata": { "uid": pod }, "spec": { "schedulingGates": null } });
    let name = isolation_pod_name(pass.cluster());
    pass.patch::<Pod>(&name, patch).await
}

/// Records that the survivor is the only member.
pub(super) async fn record_recovery(pass: &Pass<'_>, survivor: Ordinal) -> kube::Result<()> {
    let name = pass.observed().name_of(survivor);
    pass.update_status(|status| {
        status.members.retain(|member| member.name == name);
    })
    .await
}

/// Deletes the isolation pod with the UID `pod`.
pub(super) async fn delete_isolation_pod(pass: &Pass<'_>, pod: &str) -> kube::Result<()> {
    let name = isolation_pod_name(pass.cluster());
    let pods = pass.api::<Pod>();
    ignore_not_found(pods.delete(&name, &precondition_uid(pod)).await)
}
