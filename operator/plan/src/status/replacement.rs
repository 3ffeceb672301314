//! Tells the replacement of a member from the growth of a cluster, so that the status and the
//! events report the right one. Both take the same steps. [`crate::plan`] calls this after it has
//! selected a step, and only the reason of the plan is changed.

use crate::{ObservedCluster, Ordinal, Plan, Reason, StartMode, Step};

/// Kinds of the operations that remove a member in order to add another one in its place.
const REPLACING_OPERATIONS: [Reason; 8] = [
    Reason::Corrupt,
    Reason::DataUnreadable,
    Reason::MovingMembers,
    Reason::ReplacingMember,
    Reason::ReplacingVolumes,
    Reason::Requested,
    Reason::VolumeLeaving,
    Reason::VolumeLost,
];

/// Gives a step the reason `ReplacingMember` if the new member takes the place of a former one.
pub(crate) fn with_replacement_reason(observed: &ObservedCluster, plan: Plan) -> Plan {
    let adds_member = matches!(plan.reason, Reason::ScalingOut | Reason::Beginning);
    if adds_member && is_replacement(observed, &plan.step) {
        let reason = Reason::ReplacingMember;
        return Plan { reason, ..plan };
    }
    plan
}

fn is_replacement(observed: &ObservedCluster, step: &Step) -> bool {
    let Some(ordinal) = joining_ordinal(observed, step) else {
        return false;
    };

    // A cluster grows at its end, so a step beyond the last pod is no replacement. It deletes a
    // claim that is left there, before the pod is added.
    let pods = observed.set.as_ref().map_or(0, |set| set.replicas);
    if ordinal >= pods {
        return false;
    }
    // If a higher ordinal has a member, the new member fills a gap, so it is a replacement.
    if observed
        .known_members()
        .any(|member| member.ordinal > ordinal)
    {
        return true;
    }

    let kind = observed.record.operation_kind.as_deref();
    let is_operation = |reason: &Reason| kind == Some(reason.name());
    if REPLACING_OPERATIONS.iter().any(is_operation) {
        return true;
    }

    // The status names no operation that replaces members. If it names the growth of the cluster,
    // that decides. Otherwise the operation may have ended while it waited for a user, and only a
    // former volume of the ordinal shows that the step belongs to a replacement.
    if is_operation(&Reason::ScalingOut) {
        return false;
    }
    match step {
        Step::DeleteVolume { .. } => true,
        Step::RecordVolume { .. } => observed.record.volumes.contains_key(&ordinal),
        _ => false,
    }
}

/// Returns the ordinal for which a step prepares or adds a member of a running cluster.
fn joining_ordinal(observed: &ObservedCluster, step: &Step) -> Option<Ordinal> {
    match step {
        Step::DeleteVolume { ordinal, .. }
        | Step::RecordVolume { ordinal, .. }
        | Step::AddLearner { ordinal }
        | Step::AssignVolume {
            ordinal,
            mode: StartMode::ExistingCluster(_),
            ..
        } => Some(*ordinal),
        Step::PromoteLearner { member } => Some(observed.member_by_id(*member)?.ordinal),
        _ => None,
    }
}
