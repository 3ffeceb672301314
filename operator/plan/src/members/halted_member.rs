//! The safety rules and the condition message for a halted member. A user halts a member with
//! `haltedMember` in the spec, in order to inspect its volume. The steps that halt a member and
//! start it again are proposed in `stage/halt.rs`.

use crate::quorum::{quorum_size, reachable_peers};
use crate::{ObservedCluster, Ordinal, Step};

/// Rule: a member is halted only if all others are stable and form a quorum without it.
pub(crate) fn halt_keeps_quorum(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::SetHaltedMember {
        ordinal: Some(ordinal),
    } = step
    else {
        return false;
    };

    let reachable = |id| reachable_peers(observed, Some(id));
    let quorum = quorum_size(observed.voters().count());
    observed.is_stable_except(*ordinal)
        && observed
            .member(*ordinal)
            .is_some_and(|member| reachable(member.id) >= quorum)
}

/// Rule: a halted member and its volume are not changed.
pub(crate) fn leaves_halted_member(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::RecordVolume { ordinal, .. }
        | Step::AssignVolume { ordinal, .. }
        | Step::AddLearner { ordinal }
        | Step::DeleteVolume { ordinal, .. }
        | Step::EvictPod { ordinal, .. } => !is_halted(observed, *ordinal),
        _ => true,
    }
}

/// Returns whether the pod with this ordinal waits before its member starts. Both the StatefulSet
/// and an annotation of the pod (`pod.is_halted`) must name it. A pod that is ready nevertheless
/// runs a version that cannot halt.
fn is_halted(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let set = observed.set.as_ref();
    let pod = observed.pods.get(&ordinal);
    set.is_some_and(|set| set.halted == Some(ordinal))
        && pod.is_some_and(|pod| pod.is_halted && !pod.is_ready)
}

/// Returns the state of the halted member as a condition message.
pub(crate) fn halt_message(observed: &ObservedCluster) -> Option<String> {
    let ordinal = observed.cluster.spec.halted_member?;
    let name = observed.name_of(ordinal);
    let is_annotated = observed.pods.get(&ordinal).is_some_and(|pod| pod.is_halted);

    Some(if is_halted(observed, ordinal) {
        format!(
            "{name} is stopped because `haltedMember` names it; changes that need every member wait"
        )
    } else if is_annotated {
        format!(
            "{name} still runs although `haltedMember` names it: the version of its pod does not support that"
        )
    } else {
        format!(
            "`haltedMember` names {name}, which will be stopped when all other members are stable and have a quorum without it"
        )
    })
}
