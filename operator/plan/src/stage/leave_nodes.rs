//! The stages that take leadership and members away from nodes that are about to go, or cannot run
//! them. A stranded member is removed, and its volume is deleted. A new member then joins in the
//! same way as after the loss of a volume (`stage/replace.rs`).

use crate::members::departure::{can_leave, is_abandoned};
use crate::members::placement::is_displaced_by;
use crate::members::recovery::is_blank;
use crate::members::stranded::{Stranded, stranded_members};
use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::observed::is_stable_member;
use crate::proposals::remove;
use crate::{ObservedCluster, Ordinal, Plan, Reason, Step};

const REASON: Reason = Reason::MovingMembers;

/// Gives up stranded members and their volumes, the leader last.
pub(super) fn replace_stranded_members(observed: &ObservedCluster) -> Vec<Plan> {
    // `can_leave` is true when the member's countdown has ended, it is the member's turn, and
    // nothing else keeps its volume. Members that scaling in removes anyway, and a halted one, are
    // left alone.
    let mut leaving: Vec<_> = stranded_members(observed)
        .filter(|stranded| stranded.ordinal < observed.desired_members() && can_leave(*stranded))
        .filter(|stranded| observed.cluster.spec.halted_member != Some(stranded.ordinal))
        .collect();
    leaving.sort_by_key(|stranded| stranded.member().map(|member| member.is_leader));

    let steps = |stranded: Stranded<'_>| match stranded.member() {
        Some(member) => remove(observed, member, REASON),
        None => release_volume(observed, stranded).into_iter().collect(),
    };
    leaving.into_iter().flat_map(steps).collect()
}

/// Proposes the next step that frees the volume of a stranded member which has been removed; `None`
/// while its claim and its pod are terminating.
fn release_volume(observed: &ObservedCluster, stranded: Stranded<'_>) -> Option<Plan> {
    let ordinal = stranded.ordinal;
    let pod = stranded.pod;
    let claim = observed.claims.get(&ordinal)?;
    // `is_abandoned` means that the claim is being deleted already, and only a pod on a dead node
    // still holds it.
    let step = if is_abandoned(observed, ordinal) {
        let pod = pod.uid.clone();
        Step::ForceDeletePod { ordinal, pod }
    } else if claim.is_terminating && pod.is_terminating {
        return None;
    } else {
        let claim = claim.uid.clone();
        Step::DeleteVolume { ordinal, claim }
    };
    Some(Plan::new(step, REASON))
}

/// Without a quorum, evicts a pod that cannot vote if it has taken the node or zone that the
/// pending pod of a member needs in order to return to its volume. The scheduler then places the
/// member's pod first, because that has waited longer.
pub(super) fn make_room_for_members(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_some() {
        return Vec::new();
    }

    // A pod on a volume that no member has ever used (`is_blank`) cannot vote, even if its ordinal
    // is recorded as a member.
    let is_member = |ordinal: &Ordinal| {
        observed.record.members.contains(ordinal)
            && !observed.pods.get(ordinal).is_some_and(is_blank)
    };
    let displaces_member = |other: Ordinal| {
        let mut members = observed.pods.keys().filter(|ordinal| is_member(ordinal));
        members.any(|ordinal| is_displaced_by(observed, *ordinal, other))
    };

    let mut plans = Vec::new();
    for (&ordinal, pod) in &observed.pods {
        let has_no_vote = !is_member(&ordinal) || observed.record.learners.contains(&ordinal);
        if !pod.is_terminating && has_no_vote && displaces_member(ordinal) {
            let pod = pod.uid.clone();
            plans.push(Plan::new(Step::EvictPod { ordinal, pod }, Reason::NoQuorum));
        }
    }
    plans
}

/// Transfers leadership from a node that is about to be drained, because it is cordoned or not
/// ready. The next leader is a stable voter on a node that stays, in the best zone.
pub(super) fn transfer_from_cordoned_node(observed: &ObservedCluster) -> Vec<Plan> {
    let leader = observed
        .voters()
        .find(|voter| voter.is_leader && is_on_leaving_node(observed, voter));
    let successor = observed
        .voters()
        .filter(|voter| is_stable_member(observed, voter) && !is_on_leaving_node(observed, voter))
        .min_by_key(|voter| leader_zone_rank(observed, voter));
    let transfer = leader.zip(successor).map(|(leader, successor)| {
        let from = leader.id;
        let to = successor.id;
        Plan::new(Step::TransferLeadership { from, to }, Reason::NodeCordoned)
    });
    transfer.into_iter().collect()
}

/// Reports members that are not restarted because they could not return to their volumes.
pub(super) fn explain_misplaced_members(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_some() && stranded_members(observed).any(Stranded::is_misplaced) {
        return vec![Plan::wait(Reason::VolumeStranded)];
    }
    Vec::new()
}
