//! Executes the steps that create, scale, change or delete the StatefulSet of a cluster.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, ResourceExt as _};
use metastore_plan::build::{HALTED_ANNOTATION, set_halted_pod, set_incarnation, stateful_set};
use metastore_plan::{ObservedCluster, Ordinal};
use serde_json::{Value, json};

use super::error::Error;
use super::objects::apply;
use super::pass::Pass;
use super::stored_templates::last_stable_template;

/// Creates the StatefulSet, from the template that all members ran last if there is one. Its pods
/// use the current incarnation of the data, and none is halted.
pub(super) async fn create(pass: &Pass<'_>, replicas: i32) -> kube::Result<()> {
    let observed = pass.observed();
    let mut set = stateful_set(&observed.cluster, replicas);
    if let Some(last) = last_stable_template(pass.client(), observed).await? {
        set["spec"]["template"] = last;
    }
    set_incarnation(&mut set, observed.incarnation());
    set_halted_pod(&mut set, None);
    apply(pass.client(), &set).await
}

/// Sets the number of pods, and lets their ordinals start at 0 again if [`keep_only`] has changed
/// that.
pub(super) async fn scale(pass: &Pass<'_>, replicas: i32) -> Result<(), Error> {
    patch(pass, json!({ "replicas": replicas, "ordinals": null })).await
}

/// Reduces the StatefulSet to the pod of one ordinal, until the next call of [`scale`]. A recovery
/// does this so that the survivor gets its node before any other pod does.
pub(super) async fn keep_only(pass: &Pass<'_>, ordinal: Ordinal) -> Result<(), Error> {
    patch(
        pass,
        json!({ "replicas": 1, "ordinals": { "start": ordinal } }),
    )
    .await
}

/// Applies `template` to the StatefulSet; with `None`, the template that results from the cluster's
/// spec.
pub(super) async fn set_template(pass: &Pass<'_>, template: Option<Value>) -> Result<(), Error> {
    let set = pass.set().ok_or(Error::Outdated)?;
    let desired = with_template(pass.observed(), set, template);
    Ok(apply(pass.client(), &desired).await?)
}

/// Returns the StatefulSet to apply in order to change only its pod template: to `template`, or
/// with `None` to the one that results from the cluster's spec. The number of pods, the incarnation
/// and the halted member stay as they were observed.
pub(super) fn with_template(
    observed: &ObservedCluster,
    set: &StatefulSet,
    template: Option<Value>,
) -> Value {
    let current = observed.set.as_ref();
    // In the observation, `replicas` is the ordinal after the last pod, and `first` that of the
    // first pod.
    let replicas = current.map_or(0, |set| set.replicas - set.first);
    let mut desired = stateful_set(&observed.cluster, replicas);
    desired["metadata"]["resourceVersion"] = json!(set.resource_version());

    if let Some(template) = template {
        desired["spec"]["template"] = template;
    }
    set_incarnation(&mut desired, current.map_or(0, |set| set.incarnation));
    let halted = current.and_then(|set| set.halted);
    set_halted_pod(
        &mut desired,
        halted.map(|ordinal| observed.name_of(ordinal)),
    );

    // Claim templates are immutable, so the existing ones are repeated, without their status.
    let claims = set
        .spec
        .as_ref()
        .and_then(|spec| spec.volume_claim_templates.clone());
    desired["spec"]["volumeClaimTemplates"] = json!(claims);
    if let Some(claims) = desired["spec"]["volumeClaimTemplates"].as_array_mut() {
        claims
            .iter_mut()
            .filter_map(Value::as_object_mut)
            .for_each(|claim| drop(claim.remove("status")));
    }
    desired
}

/// Changes the spec of the StatefulSet, unless another client has changed it since it was observed.
pub(super) async fn patch(pass: &Pass<'_>, spec: Value) -> Result<(), Error> {
    let set = pass.set().ok_or(Error::Outdated)?;
    let patch = json!({ "metadata": { "resourceVersion": set.resource_version() }, "spec": spec });
    Ok(pass.patch::<StatefulSet>(&set.name_any(), patch).await?)
}

/// Names the pod that must wait instead of starting its member; with `None`, no pod waits. Running
/// pods are unaffected until their next start.
pub(super) async fn set_halted_member(
    pass: &Pass<'_>,
    ordinal: Option<Ordinal>,
) -> Result<(), Error> {
    let pod = ordinal.map(|ordinal| pass.observed().name_of(ordinal));
    let template = json!({ "metadata": { "annotations": { HALTED_ANNOTATION: pod } } });
    patch(pass, json!({ "template": template })).await
}

/// Deletes the StatefulSet but not its pods, in order to recreate it with other values in its
/// immutable fields.
pub(super) async fn orphan_pods(
    pass: &Pass<'_>,
    between_writes: impl FnOnce(),
) -> Result<(), Error> {
    let set = pass.set().ok_or(Error::Outdated)?;
    // The intention is recorded before the deletion: `let_go` in the status has the UID of this
    // StatefulSet. After a crash, the next operator must know that the StatefulSet has to be
    // recreated.
    pass.update_status(|status| status.let_go = set.uid())
        .await?;
    between_writes();

    let sets: Api<StatefulSet> = pass.api();
    let parameters = DeleteParams {
        preconditions: Some(Preconditions {
            uid: set.uid(),
            resource_version: set.resource_version(),
        }),
        ..DeleteParams::orphan()
    };
    sets.delete(&set.name_any(), &parameters).await?;
    Ok(())
}
