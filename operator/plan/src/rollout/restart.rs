//! Tracks the restarts that a user requests with `kubectl rollout restart`. That command writes the
//! time into an annotation of the StatefulSet's pod template.
//!
//! The cluster's status records the request and the pods that existed at that time. These pods
//! count as outdated, so a rollout restarts them. Each of them restarts exactly once, even if the
//! StatefulSet is recreated or the operator crashes in between.

use metastore_crd::RestartStatus;

use crate::{ClusterObject, ObservedCluster, Pod};

/// Annotation of the pod template that requests a restart whenever it gets another value. The
/// template's hash does not include it.
pub const RESTART_ANNOTATION: &str = "kubectl.kubernetes.io/restartedAt";
/// Length at which the value of a request is cut. A time is shorter than this.
const MAX_REQUEST_CHARS: usize = 64;

/// Returns whether a value of [`RESTART_ANNOTATION`] requests a restart. A value that comes from
/// the cluster's spec does not: it is part of the template, and is rolled out with it.
pub fn is_request(cluster: &ClusterObject, value: &str) -> bool {
    let from_spec = cluster.spec.pod.annotations.get(RESTART_ANNOTATION);
    from_spec.is_none_or(|from_spec| from_spec != value)
}

/// Returns the record of restarts for the observed state. `value` is the annotation of the
/// StatefulSet's template, and `is_restarted` returns whether a pod was created from a template
/// with that value.
pub fn restart_status(
    observed: &ObservedCluster,
    value: Option<&str>,
    is_restarted: impl Fn(&Pod) -> bool,
) -> RestartStatus {
    let request = value.filter(|value| is_request(&observed.cluster, value));
    let request = request.map(|value| value.chars().take(MAX_REQUEST_CHARS).collect());

    // If nothing is recorded yet, the annotation is only noted, and no pod restarts. It may be
    // months old, because earlier operators have ignored it.
    let Some(recorded) = &observed.record.rollout.restart else {
        let pods = Vec::new();
        return RestartStatus { request, pods };
    };

    let new_request = request.filter(|request| recorded.request.as_ref() != Some(request));
    let pending = observed.pods.values().filter(|pod| {
        if new_request.is_some() {
            !is_restarted(pod)
        } else {
            recorded.pods.contains(&pod.uid)
        }
    });
    RestartStatus {
        pods: pending.map(|pod| pod.uid.clone()).collect(),
        request: new_request.or_else(|| recorded.request.clone()),
    }
}

/// Returns whether a request to restart this pod is recorded.
pub(crate) fn needs_restart(observed: &ObservedCluster, pod: &Pod) -> bool {
    let restart = observed.record.rollout.restart.as_ref();
    restart.is_some_and(|restart| restart.pods.contains(&pod.uid))
}

/// Returns the members that still have to restart on request, as a message; `None` if there are
/// none.
pub(crate) fn restart_message(observed: &ObservedCluster) -> Option<String> {
    let pods = observed.pods.iter();
    let pending = pods.filter(|(_, pod)| needs_restart(observed, pod));
    let names = observed.names_of(pending.map(|(ordinal, _)| *ordinal));
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "members restart on request, one after another; remaining: {}",
        names.join(", ")
    ))
}
