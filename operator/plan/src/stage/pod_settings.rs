//! The stages that report settings of the members' pods which cannot be applied yet. They propose
//! no step, only a reason to wait.

use crate::build::patch_error;
use crate::{ObservedCluster, Plan, Reason};

/// Keeps a new cluster from starting as long as its `pod.template` is invalid. The later stages are
/// not held up for a running cluster, so its failed members are still replaced.
pub(super) fn wait_for_valid_patch(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.record.is_bootstrapped() && patch_error(&observed.cluster).is_some() {
        return vec![Plan::wait(Reason::PodTemplateInvalid)];
    }
    Vec::new()
}

/// Reports an invalid `pod.template`, or that the port for passwords waits for authentication.
pub(super) fn explain_pod_settings(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_none() {
        return Vec::new();
    }

    let cluster = &observed.cluster;
    if patch_error(cluster).is_some() {
        vec![Plan::wait(Reason::PodTemplateInvalid)]
    } else if cluster.awaits_auth() {
        vec![Plan::wait(Reason::EnablingAuth)]
    } else {
        Vec::new()
    }
}
