//! Stops one member so that a user can inspect its volume, for as long as the others have a quorum
//! without it.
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
    let requested = observed.cluster.spec.halted_member;
    let desired =
        requested.filter(|_| !has_no_serving_member(observed) && !is_needed_now(observed, set));
    let set_halted = (set.halted != desired).then(|| {
        // A halted member restarts before the next one halts.
        let ordinal = desired.filter(|_| set.halted.is_none());
        Plan::new(Step::SetHaltedMember { ordinal }, REASON)
    });
    let pods = observed.pods.iter();
    let outdated = pods
        .filter(|(ordinal, pod)| !pod.is_terminating && has_wrong_halt_state(set, **ordinal, pod));
    let restarts = outdated.flat_map(|(ordinal, pod)| restart_pod(observed, *ordinal, pod, REASON));
    set_halted.into_iter().chain(restarts).collect()
}

/// Returns whether a pod runs although the template halts it, or the reverse.
fn has_wrong_halt_state(set: &StatefulSetState, ordinal: Ordinal, pod: &Pod) -> bool {
    if set.halted == Some(ordinal) {
        !pod.is_halted
    } else {
        pod.is_halted && !pod.is_ready
    }
}

/// Returns whether the template names a member that is not halted yet, and that the others need
/// now: it would halt at its next restart, whatever the cause. Unknown while no quorum responds.
fn is_needed_now(observed: &ObservedCluster, set: &StatefulSetState) -> bool {
    let has_halted = |ordinal: &Ordinal| {
        let pod = observed.pods.get(ordinal);
        pod.is_some_and(|pod| pod.is_halted)
    };
    let ordinal = set.halted.filter(|ordinal| !has_halted(ordinal));
    let has_quorum = observed.members.is_some();
    has_quorum
        && ordinal.is_some()
        && !halt_keeps_quorum(observed, &Step::SetHaltedMember { ordinal })
}

/// Reports which member is halted, or why it is not halted yet.
pub(super) fn explain_halt(observed: &ObservedCluster) -> Vec<Plan> {
    let is_named = observed.cluster.spec.halted_member.is_some();
    let wait = (is_named && observed.members.is_some()).then(|| Plan::wait(REASON));
    wait.into_iter().collect()
}
