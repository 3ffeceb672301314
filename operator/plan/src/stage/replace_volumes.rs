//! The stages that replace volumes which have another storage class than the spec, or are larger. A
//! volume can neither change its class nor shrink, and its claim must keep the member's name. So
//! the member is removed and joins again on a new volume, as after the loss of a volume. That
//! happens to one member at a time, the leader last. A claim without data is just deleted.
//!
//! Before that, the StatefulSet is recreated with the new settings: the step `OrphanPods` deletes
//! it and leaves its pods, and another stage creates it again.
//!
//! The spec is compared with the class that a claim has requested, not with the class that it has
//! got: an admission controller that replaces the class would do the same to the next volume. So
//! the requested class is recorded in an annotation, and members move to another class only when
//! the claim template has that annotation (`records_class`).

use super::expand_volumes::can_recreate_stateful_set;
use crate::members::placement::can_replace_volume;
use crate::object_conflict::has_refused_claims;
use crate::proposals::remove;
use crate::volumes::{
    desired_bytes, has_no_data, matches_class, outdated_empty_claims, too_small_message,
    volumes_of_other_class, volumes_to_replace,
};
use crate::{Member, ObservedCluster, Plan, Reason, StatefulSetState, Step};

const REASON: Reason = Reason::ReplacingVolumes;

/// Applies a corrected class or size while members still wait for their volumes. This does not wait
/// for stable members, because they cannot become stable without volumes.
pub(super) fn correct_empty_claims(observed: &ObservedCluster) -> Vec<Plan> {
    // The StatefulSet is corrected first, or it would create the same claims again.
    if let Some(set) = &observed.set {
        let is_outdated = !matches_class(observed, set.class.as_ref(), set.records_class)
            || set.storage != desired_bytes(&observed.cluster);
        if is_outdated {
            return recreate_for_empty_claims(observed, set);
        }
    }

    let Some((ordinal, claim)) = outdated_empty_claims(observed).next() else {
        return Vec::new();
    };
    let claim = claim.uid.clone();
    vec![Plan::new(Step::DeleteVolume { ordinal, claim }, REASON)]
}

/// Recreates a StatefulSet with an outdated claim template if the cluster is new, or a member waits
/// for its volume.
fn recreate_for_empty_claims(observed: &ObservedCluster, set: &StatefulSetState) -> Vec<Plan> {
    let lacks_volume = (0..set.replicas).any(|ordinal| has_no_data(observed, ordinal));
    let is_waiting = lacks_volume || has_refused_claims(observed);
    let is_needed = is_waiting || !observed.record.is_bootstrapped();

    // No rollout can be disturbed if the members have never run a template together.
    let has_run = observed.record.rollout.template.is_some();
    let can_recreate = !has_run || can_recreate_stateful_set(observed, set);

    // `too_small_message` is set if the spec has reduced the size so far that the data would not
    // fit. Such a size is never applied.
    if is_needed && can_recreate && too_small_message(observed).is_none() {
        return vec![Plan::new(Step::OrphanPods, REASON)];
    }
    Vec::new()
}

/// Recreates the StatefulSet with the new class or the smaller size, or removes the next member
/// from its volume.
pub(super) fn replace_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };
    if !observed.is_stable() || too_small_message(observed).is_some() {
        return Vec::new();
    }

    // The StatefulSet is recreated first in three cases: volumes have to move to another class and
    // its claim template lacks the annotation, the template has another class than the spec, or it
    // is larger. That waits as long as a rollout is in progress.
    let lacks_annotations = !set.records_class && volumes_of_other_class(observed).next().is_some();
    if lacks_annotations
        || !matches_class(observed, set.class.as_ref(), set.records_class)
        || set.storage > desired_bytes(&observed.cluster)
    {
        if can_recreate_stateful_set(observed, set) {
            return vec![Plan::new(Step::OrphanPods, REASON)];
        }
        return Vec::new();
    }

    // A replaced member that has not joined yet is not in the list of members, so all members would
    // count as stable without it. The only member of a cluster is never removed, because no other
    // one has its data.
    let has_all_members =
        i32::try_from(observed.voters().count()) == Ok(observed.desired_members());
    if !has_all_members || observed.desired_members() <= 1 {
        return Vec::new();
    }

    let members = volumes_to_replace(observed).filter_map(|(ordinal, _)| observed.member(ordinal));
    // A member keeps its volume if its successor would find no node or no volume.
    let members = members.filter(|member| can_replace_volume(observed, member.ordinal));
    match members.min_by_key(|member: &&Member| (member.is_leader, member.ordinal)) {
        Some(member) => remove(observed, member, REASON),
        None => Vec::new(),
    }
}

/// Reports that volumes are still to be replaced, or why they are not.
pub(super) fn explain_replacement(observed: &ObservedCluster) -> Vec<Plan> {
    if too_small_message(observed).is_some() {
        return vec![Plan::wait(Reason::VolumeTooSmall)];
    }

    let can_replace = observed.members.is_some() && observed.desired_members() > 1;
    // If the API server refuses a member's new claim, a later stage reports that, which is more
    // useful.
    let is_replacing = can_replace && !has_refused_claims(observed);
    if is_replacing && volumes_to_replace(observed).next().is_some() {
        return vec![Plan::wait(REASON)];
    }
    Vec::new()
}
