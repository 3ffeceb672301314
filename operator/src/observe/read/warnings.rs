//! Reads the Kubernetes events about pods that are stuck before the start of their containers, as
//! part of an observation. Some causes are reported only as events: a claim that gets no volume,
//! and a volume that cannot be mounted. `interpret/warnings.rs` selects the message.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
use metastore_plan::{ObservedCluster, Ordinal, PodProblem};

use super::reader::Reader;
use crate::observe::interpret::kubelet::{has_lost_its_sandbox, has_sandbox, is_stuck_pending};
use crate::observe::interpret::warnings::{
    CLAIM_REASONS, POD_REASONS, message, missing_path_error, since_last_start, volume_name,
};

/// Adds to `observed` the problems of pods that are stuck before the start of their containers.
/// Sends no request if there is no such pod.
pub(crate) async fn observe_warnings(
    reader: &Reader,
    observed: &mut ObservedCluster,
    pods: &BTreeMap<Ordinal, Pod>,
    claims: &[PersistentVolumeClaim],
) {
    let now = Timestamp::now();
    let namespace = &observed.cluster.namespace;
    for (ordinal, pod) in pods {
        let Some(state) = observed.pods.get_mut(ordinal) else {
            continue;
        };
        // A pod has lost its sandbox if it has run before and must be prepared again, as after a
        // reboot.
        if !is_stuck_pending(pod, now) && !has_lost_its_sandbox(pod) {
            continue;
        }

        // A claim without a capacity has no volume yet, and its own events say why. Otherwise a
        // scheduled pod without a sandbox has not got its volumes mounted or its network set up.
        let claim = observed.claims.get_mut(ordinal);
        if let Some(claim) = claim.as_ref().filter(|claim| claim.capacity == 0) {
            let events = reader.events(namespace, &claim.uid).await;
            let problem = message(&events, &CLAIM_REASONS).map(PodProblem::NoVolume);
            state.problem = problem.or(state.problem.take());
        } else if state.node.is_some() && !has_sandbox(pod) {
            let events = since_last_start(reader.events(namespace, &state.uid).await, pod);
            let missing_path = volume_name(claims, pod)
                .and_then(|volume| missing_path_error(&events, volume, now));
            if let Some(claim) = claim {
                claim.has_missing_path = missing_path.is_some();
            }
            // This error replaces the problem that the pod's status shows. After a reboot of the
            // node, that status shows how the containers ended then, which is not what keeps them
            // from running now.
            let error = missing_path.or_else(|| message(&events, &POD_REASONS));
            state.problem = error.map(PodProblem::NotStarted).or(state.problem.take());
        }
    }
}

/// Returns why the kubelet cannot prepare a pod, if an event says so.
pub(crate) async fn pod_warning(reader: &Reader, pod: &Pod) -> Option<String> {
    let metadata = &pod.metadata;
    let events = reader.events(metadata.namespace.as_ref()?, metadata.uid.as_ref()?);
    message(&events.await, &POD_REASONS)
}
