//! Proposals that several stages and tasks share, such as the removal of a member. These functions
//! only propose steps. A list has the best step first, and the safety rules decide which one is
//! taken.

use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::{Health, Member, ObservedCluster, Ordinal, Plan, Reason, StatefulSetState, Step};

/// Proposes to transfer leadership if this member is the leader and another voter is up to date.
/// Voters that remain in the cluster and on their nodes are preferred, and among these the one in
/// the best zone.
pub(crate) fn transfer_leadership(
    observed: &ObservedCluster,
    member: &Member,
    reason: Reason,
) -> Option<Plan> {
    if !member.is_leader {
        return None;
    }

    let candidates = observed
        .voters()
        .filter(|candidate| candidate.id != member.id && candidate.health == Health::Healthy);
    let is_surplus = |candidate: &Member| candidate.ordinal >= observed.desired_members();
    // `false` sorts before `true`, and the best zone has the lowest rank. A node is leaving if it
    // is cordoned or not ready.
    let best = candidates.min_by_key(|candidate| {
        (
            is_surplus(candidate),
            is_on_leaving_node(observed, candidate),
            leader_zone_rank(observed, candidate),
        )
    });

    let to = best?.id;
    Some(Plan::new(
        Step::TransferLeadership {
            from: member.id,
            to,
        },
        reason,
    ))
}

/// Proposes to remove a member. If it is the leader, the transfer of its leadership is proposed
/// first.
pub(crate) fn remove(observed: &ObservedCluster, member: &Member, reason: Reason) -> Vec<Plan> {
    let remove = Plan::new(Step::RemoveMember { member: member.id }, reason);
    let transfer = transfer_leadership(observed, member, reason);
    transfer.into_iter().chain([remove]).collect()
}

/// Returns the step that changes the number of the StatefulSet's pods to `to`.
pub(crate) fn scale(set: &StatefulSetState, to: i32) -> Step {
    let from = set.replicas;
    Step::Scale { from, to }
}

/// Proposes to delete the volume of an ordinal, if it has a claim. The reason is `ScalingOut`,
/// because a new member follows on a new volume. `status/replacement.rs` corrects the reason if
/// that member replaces another one.
pub(crate) fn delete_volume(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Plan> {
    let claim = observed.claims.get(&ordinal)?.uid.clone();
    Some(Plan::new(
        Step::DeleteVolume { ordinal, claim },
        Reason::ScalingOut,
    ))
}

/// Proposes to defragment the next member that is due, the leader last. Nothing is proposed unless
/// all members are stable, because a defragmentation can wait.
pub(crate) fn defragment_one(
    observed: &ObservedCluster,
    is_due: impl Fn(&Member) -> bool,
    reason: Reason,
) -> Vec<Plan> {
    if !observed.is_stable() {
        return Vec::new();
    }

    let members = observed.known_members();
    let next = members
        .filter(|member| is_due(member))
        .min_by_key(|member| (member.is_leader, member.ordinal));
    let Some(member) = next else {
        return Vec::new();
    };

    let ordinal = member.ordinal;
    let defragment = Plan::new(Step::Defragment { ordinal }, reason);
    let transfer = transfer_leadership(observed, member, reason);
    transfer.into_iter().chain([defragment]).collect()
}

/// Returns the next step towards stopping all pods, or a wait while they terminate; `None` if no
/// pod runs and none can start.
pub(crate) fn stop_pods(observed: &ObservedCluster, reason: Reason) -> Option<Plan> {
    let plan = |step| Some(Plan::new(step, reason));
    match &observed.set {
        Some(set) if set.replicas > 0 => plan(scale(set, 0)),
        _ if observed.pods.is_empty() => None,
        Some(_) => Some(wait_for_termination(observed, reason)),
        // The StatefulSet was deleted, but its pods remain. A new StatefulSet without replicas
        // adopts and deletes them.
        None => plan(Step::CreateStatefulSet { replicas: 0 }),
    }
}

/// Returns a wait for terminating pods. It has the given `reason`, unless an unreachable node keeps
/// a pod from terminating.
pub(crate) fn wait_for_termination(observed: &ObservedCluster, reason: Reason) -> Plan {
    let is_stuck = observed
        .pods
        .values()
        .any(|pod| pod.unreachable_node.is_some());
    Plan::wait(if is_stuck {
        Reason::NodeUnreachable
    } else {
        reason
    })
}
