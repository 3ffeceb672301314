//! Problems of pods that Kubernetes reports only as events: a claim that gets no volume, and a volume that cannot be mounted.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::jiff::Timestamp;
use metastore_plan::{ObservedCluster, Ordinal, PodProblem};

use super::kubelet::{is_stuck_pending, shorten};
use super::reader::Reader;

/// Reasons of the events about a claim without a volume.
const CLAIM_REASONS: [&str; 3] = [
    "ProvisioningFailed",
    "FailedBinding",
    "ExternalProvisioning",
];
/// Reasons of the events about a pod that the kubelet cannot prepare.
const POD_REASONS: [&str; 3] = [
    "FailedMount",
    "FailedAttachVolume",
    "FailedCreatePodSandBox",
];

/// Adds the problem of the first pod that is stuck before its first container. Sends no request if there is no such pod.
pub(super) async fn observe_warnings(
    reader: &Reader,
    observed: &mut ObservedCluster,
    pods: &BTreeMap<Ordinal, Pod>,
) {
    let now = Timestamp::now();
    let stuck = pods.iter().find(|(_, pod)| is_stuck_pending(pod, now));
    let Some((ordinal, pod)) =
        stuck.and_then(|(ordinal, _)| Some((ordinal, observed.pods.get_mut(ordinal)?)))
    else {
        return;
    };
    let namespace = &observed.cluster.namespace;
    let unbound = observed
        .claims
        .get(ordinal)
        .filter(|claim| claim.capacity == 0);
    if let Some(claim) = unbound {
        let events = reader.events(namespace, &claim.uid).await;
        let problem = message(&events, &CLAIM_REASONS).map(PodProblem::NoVolume);
        pod.problem = problem.or(pod.problem.take());
    } else if pod.problem.is_none() {
        let events = reader.events(namespace, &pod.uid).await;
        pod.problem = message(&events, &POD_REASONS).map(PodProblem::NotStarted);
    }
}

/// Returns why the kubelet cannot prepare a pod, if an event says so.
pub(super) async fn pod_warning(reader: &Reader, pod: &Pod) -> Option<String> {
    let metadata = &pod.metadata;
    let events = reader.events(metadata.namespace.as_ref()?, metadata.uid.as_ref()?);
    message(&events.await, &POD_REASONS)
}

/// Returns the message of the newest event with the first of these reasons that occurs.
fn message(events: &[Event], reasons: &[&str]) -> Option<String> {
    let newest = |reason: &&str| {
        let matching = events
            .iter()
            .filter(|event| event.reason.as_deref() == Some(reason));
        matching.max_by_key(|event| &event.metadata.creation_timestamp)
    };
    reasons
        .iter()
        .find_map(newest)?
        .note
        .as_deref()
        .map(shorten)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prefers_the_newest_failure_to_other_events() {
        let event = |reason: &str, second: u8| {
            let metadata = json!({ "creationTimestamp": format!("2026-01-01T00:00:0{second}Z") });
            let event = json!({ "metadata": metadata, "reason": reason, "note": format!("note {second}.") });
            serde_json::from_value::<Event>(event).unwrap()
        };
        let events = [
            event("WaitForFirstConsumer", 4),
            event("ExternalProvisioning", 3),
            event("ProvisioningFailed", 2),
            event("ProvisioningFailed", 1),
        ];
        assert_eq!(message(&events, &CLAIM_REASONS).as_deref(), Some("note 2"));
        assert_eq!(message(&events[..1], &CLAIM_REASONS), None);
    }
}
