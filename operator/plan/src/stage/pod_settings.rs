//! Reports settings of the members' pods that cannot be applied yet.

use crate::build::patch_error;
use crate::{ObservedCluster, Plan, Reason};

/// Does not start a new cluster while its `pod.template` is invalid. A running one is still
/// repaired.
pub(super) fn wait_for_valid_patch(observed: &ObservedCluster) -> Vec<Plan> {
    let waits = !observed.record.is_bootstrapped() && patch_error(&observed.cluster).is_some();
    let wait = waits.then(|| Plan::wait(Reason::PodTemplateInvalid));
    wait.into_iter().collect()
}

/// Reports an invalid `pod.template`, or that the port for passwords waits for authentication.
pub(super) fn explain_pod_settings(observed: &ObservedCluster) -> Vec<Plan> {
    let cluster = &observed.cluster;
    let invalid = patch_error(cluster).map(|_| Reason::PodTemplateInvalid);
    let reason = invalid.or(cluster.awaits_auth().then_some(Reason::EnablingAuth));
    let reason = reason.filter(|_| observed.members.is_some());
    reason.map(Plan::wait).into_iter().collect()
}
