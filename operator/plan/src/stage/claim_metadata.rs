//! The stage that recreates the StatefulSet if `extraMetadata.claims` has changed, because the
//! claim template of a StatefulSet is immutable. Existing claims are simply patched. That is not
//! enough for a new claim, because a policy may admit it only if it has a label from the start.

use super::expand_volumes::can_recreate_stateful_set;
use crate::{ObservedCluster, Plan, Reason, Step};

/// Recreates the StatefulSet while all members are stable, or if it could not create any pod. The
/// step `OrphanPods` only deletes it and leaves its pods; another stage then creates it again.
pub(super) fn update_claim_template(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };
    if set.claim_metadata == observed.cluster.spec.extra_metadata.claims {
        return Vec::new();
    }

    // `can_recreate_stateful_set` is false during a rollout, which the recreation must not disturb.
    let is_unused = !observed.record.is_bootstrapped() && observed.pods.is_empty();
    if is_unused || (observed.is_stable() && can_recreate_stateful_set(observed, set)) {
        return vec![Plan::new(Step::OrphanPods, Reason::Updating)];
    }
    Vec::new()
}
