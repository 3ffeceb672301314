//! Recreates the StatefulSet if `extraMetadata.claims` has changed, because its claim template is
//! immutable. Existing claims are patched, but a policy may admit a new claim only if it has a
//! label from the start.

use super::expand_volumes::can_recreate_stateful_set;
use crate::{ObservedCluster, Plan, Reason, Step};

/// Recreates the StatefulSet while all members are stable, or if it could not create any pod.
pub(super) fn update_claim_template(observed: &ObservedCluster) -> Vec<Plan> {
    let desired = &observed.cluster.spec.extra_metadata.claims;
    let outdated = observed.set.iter();
    let outdated = outdated.filter(|set| set.claim_metadata != *desired);
    let is_unused = !observed.record.is_bootstrapped() && observed.pods.is_empty();
    outdated
        .filter(|set| is_unused || observed.is_stable() && can_recreate_stateful_set(observed, set))
        .map(|_| Plan::new(Step::OrphanPods, Reason::Updating))
        .collect()
}
