//! Replaces volumes that have another storage class than the spec, or are larger. A volume can
//! neither change its class nor shrink, and its claim must keep the member's name. So the member is
//! removed and joins again on a new volume, as after a volume loss, one member at a time and the
//! leader last. A claim without data is just deleted.
//!
//! Before that the StatefulSet is recreated with the new settings. The requested class counts, not
//! the actual one: an admission controller that replaces the class would do the same to the next
//! volume. Members therefore leave their volumes only when the claims record the requested class.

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

/// Applies a corrected class or size while members wait for their volumes. They cannot become
/// stable before that.
pub(super) fn correct_empty_claims(observed: &ObservedCluster) -> Vec<Plan> {
    let is_outdated = |set: &&StatefulSetState| {
        !matches_class(observed, set.class.as_ref(), set.records_class)
            || set.storage != desired_bytes(&observed.cluster)
    };
    let step = match observed.set.as_ref().filter(is_outdated) {
        Some(set) => {
            let lacks_volume = (0..set.replicas).any(|ordinal| has_no_data(observed, ordinal));
            let is_waiting = lacks_volume || has_refused_claims(observed);
            let has_run = observed.record.rollout.template.is_some();
            let can_recreate = !has_run || can_recreate_stateful_set(observed, set);
            let is_needed = is_waiting || !observed.record.is_bootstrapped();
            (is_needed && can_recreate && too_small_message(observed).is_none())
                .then_some(Step::OrphanPods)
        }
        None => outdated_empty_claims(observed)
            .next()
            .map(|(ordinal, claim)| {
                let claim = claim.uid.clone();
                Step::DeleteVolume { ordinal, claim }
            }),
    };
    step.map(|step| Plan::new(step, REASON))
        .into_iter()
        .collect()
}

/// Recreates the StatefulSet with the new class or the smaller size, or removes the next member
/// from its volume.
pub(super) fn replace_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let set = observed.set.as_ref();
    let can_start = observed.is_stable() && too_small_message(observed).is_none();
    let Some(set) = set.filter(|_| can_start) else {
        return Vec::new();
    };
    let lacks_annotations = !set.records_class && volumes_of_other_class(observed).next().is_some();
    if lacks_annotations
        || !matches_class(observed, set.class.as_ref(), set.records_class)
        || set.storage > desired_bytes(&observed.cluster)
    {
        let can_recreate = can_recreate_stateful_set(observed, set);
        let recreate = can_recreate.then(|| Plan::new(Step::OrphanPods, REASON));
        return recreate.into_iter().collect();
    }
    // A replaced member that has not joined yet is not in the list of members, so all members would
    // count as stable without it.
    let has_all_members =
        i32::try_from(observed.voters().count()) == Ok(observed.desired_members());
    let members = volumes_to_replace(observed).filter_map(|(ordinal, _)| observed.member(ordinal));
    let members = members.filter(|member| can_replace_volume(observed, member.ordinal));
    let next = members.min_by_key(|member: &&Member| (member.is_leader, member.ordinal));
    let next = next.filter(|_| has_all_members && observed.desired_members() > 1);
    next.map_or_else(Vec::new, |member| remove(observed, member, REASON))
}

/// Reports that volumes are still to be replaced, or why they are not.
pub(super) fn explain_replacement(observed: &ObservedCluster) -> Vec<Plan> {
    if too_small_message(observed).is_some() {
        return vec![Plan::wait(Reason::VolumeTooSmall)];
    }
    let can_replace = observed.members.is_some() && observed.desired_members() > 1;
    // The cause is more useful than the reason for a member that cannot get its new claim.
    let is_replacing = can_replace && !has_refused_claims(observed);
    let next = volumes_to_replace(observed).next().filter(|_| is_replacing);
    next.map(|_| Plan::wait(REASON)).into_iter().collect()
}
