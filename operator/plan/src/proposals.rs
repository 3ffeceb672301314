//! Proposals of steps that several stages and tasks share.

use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::{Health, Member, ObservedCluster, Ordinal, Plan, Reason, StatefulSetState, Step};

/// Transfers leadership if this member is the leader and another voter is up to date. Members that
/// remain in the cluster and on their nodes are preferred, and among these the one in the best
/// zone.
pub(crate) fn transfer_leadership(
    observed: &ObservedCluster,
    member: &Member,
    reason: Reason,
) -> Option<Plan> {
    let candidates = observed
        .voters()
        .filter(|candidate| candidate.id != member.id && candidate.health == Health::Healthy);
    let is_surplus = |candidate: &Member| candidate.ordinal >= observed.desired_members();
    let best = candidates.min_by_key(|candidate| {
        (
            is_surplus(candidate),
            is_on_leaving_node(observed, candidate),
            leader_zone_rank(observed, candidate),
        )
    });
    let to = best.filter(|_| member.is_leader)?.id;
    Some(Plan::new(
        Step::TransferLeadership {
            from: member.id,
            to,
        },
        reason,
    ))
}

/// Removes a member after it has transferred its leadership.
pub(crate) fn remove(observed: &ObservedCluster, member: &Member, reason: Reason) -> Vec<Plan> {
    let remove = Plan::new(Step::RemoveMember { member: member.id }, reason);
    let transfer = transfer_leadership(observed, member, reason);
    transfer.into_iter().chain([remove]).collect()
}

pub(crate) fn scale(set: &StatefulSetState, to: i32) -> Step {
    let from = set.replicas;
    Step::Scale { from, to }
}

/// Deletes the volume of an ordinal, if there is one.
pub(crate) fn delete_volume(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Plan> {
    let claim = observed.claims.get(&ordinal)?.uid.clone();
    Some(Plan::new(
        Step::DeleteVolume { ordinal, claim },
        Reason::ScalingOut,
    ))
}

/// Proposes to defragment the next due member. None while a member is unavailable, since this can
/// wait.
pub(crate) fn defragment_one(
    observed: &ObservedCluster,
    is_due: impl Fn(&Member) -> bool,
    reason: Reason,
) -> Vec<Plan> {
    let members = observed.known_members();
    let next = members
        .filter(|member| observed.is_stable() && is_due(member))
        .min_by_key(|member| (member.is_leader, member.ordinal));
    let Some(member) = next else {
        return Vec::new();
    };
    let ordinal = member.ordinal;
    let defragment = Plan::new(Step::Defragment { ordinal }, reason);
    let transfer = transfer_leadership(observed, member, reason);
    transfer.into_iter().chain([defragment]).collect()
}

/// Returns the step, or the wait, until no pod runs; `None` if none runs and none can start.
pub(crate) fn stop_pods(observed: &ObservedCluster, reason: Reason) -> Option<Plan> {
    let plan = |step| Some(Plan::new(step, reason));
    match &observed.set {
        Some(set) if set.replicas > 0 => plan(scale(set, 0)),
        _ if observed.pods.is_empty() => None,
        Some(_) => Some(wait_for_termination(observed, reason)),
        // Pods whose StatefulSet was deleted are deleted by a new one.
        None => plan(Step::CreateStatefulSet { replicas: 0 }),
    }
}

/// Reports `reason` while all pods terminate, or that an unreachable node prevents it.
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
