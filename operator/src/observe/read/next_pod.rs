//! Predicts the spec of the next pod that the StatefulSet would create for a member. The
//! observation of nodes needs it to tell which nodes would accept that pod. The template alone is
//! not enough, because admission controllers may add to it, for example a node selector.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::ResourceExt as _;
use metastore_plan::members::next_pod::NextPod;
use metastore_plan::{ObservedCluster, Ordinal, build};

use super::reader::Reader;

/// Label of a pod with the name of the ControllerRevision in which its StatefulSet keeps its
/// template.
const REVISION_LABEL: &str = "controller-revision-hash";

/// Returns the predicted next pod of a member. An existing pod shows what admission adds to the
/// template: the newest one with the current template, or else the newest of all.
pub(crate) async fn next_pod(
    reader: &Reader,
    observed: &ObservedCluster,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
) -> kube::Result<NextPod> {
    let template = template_spec(observed, set);
    let current = observed
        .set
        .as_ref()
        .map_or(&observed.template, |set| &set.template);
    let states = observed.pods.iter();
    let newest = states.max_by_key(|(_, pod)| (pod.template == *current, pod.created));
    let newest = newest.and_then(|(ordinal, state)| Some((state, pods.get(ordinal)?)));
    let Some((state, pod)) = newest else {
        return Ok(NextPod::like(template));
    };
    // The caches lack the parts of a pod that are needed here. That does no harm, because no step
    // is decided from the caches.
    if reader.uses_caches() {
        return Ok(NextPod::like(template));
    }

    let spec = pod.spec.clone().unwrap_or_default();
    if state.template == *current {
        return Ok(NextPod::like(spec));
    }
    // The pod has an earlier template. What admission adds is the difference between the pod and
    // that template.
    Ok(match former_template(reader, pod).await? {
        Some(former) => NextPod::after_change(template, &former, &spec),
        None => NextPod::unknown(template),
    })
}

/// Returns the pod spec in the StatefulSet's template; without a StatefulSet, the one that results
/// from the cluster's spec.
fn template_spec(observed: &ObservedCluster, set: Option<&StatefulSet>) -> PodSpec {
    let current = set.and_then(|set| set.spec.as_ref()?.template.spec.clone());
    let requested =
        || serde_json::from_value(build::pod_template(&observed.cluster)["spec"].take()).ok();
    current.or_else(requested).unwrap_or_default()
}

/// Returns the template from which a pod was created, if Kubernetes still has it.
async fn former_template(reader: &Reader, pod: &Pod) -> kube::Result<Option<PodSpec>> {
    let Some(name) = pod.labels().get(REVISION_LABEL) else {
        return Ok(None);
    };
    let namespace = pod.namespace().unwrap_or_default();
    let revision: Option<ControllerRevision> = reader.get(&namespace, name).await?;
    let data = revision.and_then(|revision| revision.data);
    let spec = data.and_then(|data| data.0.pointer("/spec/template/spec").cloned());
    Ok(spec.and_then(|spec| serde_json::from_value(spec).ok()))
}
