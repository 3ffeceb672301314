//! The stage that halts the member which `haltedMember` names, so that a user can inspect its
//! volume. The member stays halted for as long as the others have a quorum without it.
//!
//! The StatefulSet's template names the pod, and a pod with this name waits before it starts its
//! member, even if no operator runs. The hash of the template does not include the name, so no
//! other member restarts. When the name is removed, the pod is restarted once more.

use super::rolling_update::restart_pod;
use crate::members::halted_member::halt_keeps_quorum;
use crate::observed::has_no_serving_member;
use crate::{ObservedCluster, Ordinal, Plan, Pod, Reason, StatefulSetState, Step};

const REASON: Reason = Reason::MemberHalted;

/// Halts the member that the spec names, and restarts one that it no longer names.
pub(super) fn halt_member(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };

    // No member stays halted if none serves, or if the others cannot do without it.
    let must_run = has_no_serving_member(observed) || is_needed_now(observed, set);
    let desired = if must_run {
        None
    } else {
        observed.cluster.spec.halted_member
    };

    let mut plans = Vec::new();
    if set.halted != desired {
        // A halted member is started again before the next one halts.
        let ordinal = if set.halted.is_some() { None } else { desired };
        plans.push(Plan::new(Step::SetHaltedMember { ordinal }, REASON));
    }
    for (&ordinal, pod) in &observed.pods {
        if !pod.is_terminating && has_wrong_halt_state(set, ordinal, pod) {
            plans.extend(restart_pod(observed, ordinal, pod, REASON));
        }
    }
    plans
}

/// Returns whether a pod has to restart, because it was created without the halt although the
/// template names it, or still waits although the template no longer does. `pod.is_halted` tells
/// only that the pod was created with the halt. If it is ready nevertheless, it does not wait, and
/// needs no restart.
fn has_wrong_halt_state(set: &StatefulSetState, ordinal: Ordinal, pod: &Pod) -> bool {
    if set.halted == Some(ordinal) {
        !pod.is_halted
    } else {
        pod.is_halted && !pod.is_ready
    }
}

/// Returns whether the template names a member that is not halted yet, and that the others need
/// now. The name must then be removed, because the member would halt at its next restart, whatever
/// the cause. While no quorum responds, the need is unknown and the result is false.
fn is_needed_now(observed: &ObservedCluster, set: &StatefulSetState) -> bool {
    let Some(ordinal) = set.halted else {
        return false;
    };
    let has_halted = observed.pods.get(&ordinal).is_some_and(|pod| pod.is_halted);
    if has_halted || observed.members.is_none() {
        return false;
    }

    let halt = Step::SetHaltedMember {
        ordinal: Some(ordinal),
    };
    !halt_keeps_quorum(observed, &halt)
}

/// Reports which member is halted, or why it is not halted yet.
pub(super) fn explain_halt(observed: &ObservedCluster) -> Vec<Plan> {
    let is_named = observed.cluster.spec.halted_member.is_some();
    if is_named && observed.members.is_some() {
        return vec![Plan::wait(REASON)];
    }
    Vec::new()
}
