//! The stages that adjust the number of members to `replicas` in the spec, one member at a time.
//! Scaling out only adds a pod: `stage/replace.rs` then adds a member for it.

use crate::proposals::{delete_volume, remove, scale};
use crate::volumes::copied::copied_volumes;
use crate::{ObservedCluster, Plan, Reason};

/// Creates the missing pods of existing members while no quorum responds. Pods are missing after
/// hibernation, or if a user has scaled the StatefulSet.
pub(super) fn restore_missing_pods(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };

    // No pod is created for a copied volume. The ordinals of a StatefulSet have no gaps, so no pod
    // is created for a higher ordinal either. The members with lower ordinals may have a quorum
    // without these.
    let copied = copied_volumes(observed).map(|(ordinal, _)| ordinal);
    let size = copied.fold(observed.record.required_pods(), Ord::min);
    if set.replicas >= size || observed.members.is_some() {
        return Vec::new();
    }
    vec![Plan::new(scale(set, size), Reason::NoQuorum)]
}

/// Removes the member with the highest ordinal. It first gives up its leadership, then it is
/// removed from the cluster, and then its pod is deleted. Its volume remains until the name of its
/// claim is needed again.
pub(super) fn scale_in(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };

    // A safety rule holds the deletion of the last pod back until its member is removed.
    let mut proposals = Vec::new();
    if set.replicas > observed.desired_members() {
        proposals.push(Plan::new(scale(set, set.replicas - 1), Reason::ScalingIn));
    }

    let members = observed.known_members();
    let mut surplus: Vec<_> = members
        .filter(|member| member.ordinal >= observed.desired_members())
        .collect();
    // Learners are removed first, and then voters from the highest ordinal down.
    surplus.sort_by_key(|member| (!member.is_learner, -member.ordinal));
    for member in surplus {
        proposals.extend(remove(observed, member, Reason::ScalingIn));
    }

    proposals
}

/// Adds the next ordinal on a new volume when all existing members are voters.
pub(super) fn scale_out(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = observed
        .set
        .as_ref()
        .filter(|set| set.replicas < observed.desired_members())
    else {
        return Vec::new();
    };

    let next = set.replicas;
    let complete = (0..next).all(|ordinal| {
        observed
            .member(ordinal)
            .is_some_and(|member| !member.is_learner)
    });
    // If the next ordinal has a member already, only its pod is missing, and that does not wait for
    // the others.
    if !complete && observed.member(next).is_none() {
        return Vec::new();
    }

    // The claim of a former member must not be reused. It cannot be renamed and the other members
    // have its data, so it is deleted. Whether its volume is retained depends on the storage class.
    // A safety rule rejects the deletion if a member still uses the claim, and the pod is then
    // added with it.
    //
    // If that member's claim has a copied volume, another rule rejects the pod as well. No deletion
    // is proposed then, so the plan reports the copied volume as the reason to wait.
    let mut plans = Vec::new();
    let is_copied = copied_volumes(observed).any(|(ordinal, _)| ordinal == next);
    if !is_copied || observed.member(next).is_none() {
        plans.extend(delete_volume(observed, next));
    }
    plans.push(Plan::new(scale(set, next + 1), Reason::ScalingOut));
    plans
}
