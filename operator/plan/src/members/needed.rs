//! The rule for when the operator may restart an unready member whose vote or copy of the data the
//! cluster needs, and the message while such a restart waits
//! (docs/decisions/0087-drains-take-nothing-needed.md).
//!
//! The disruption budget protects such a member only while its pod runs. A drain that waits for it
//! goes through as soon as the pod is deleted, and may be followed by the deletion of the node.

use crate::members::placement::fits_node_of_volume;
use crate::members::recovery::is_blank;
use crate::observed::starts_with_new_certificates;
use crate::rollout::{is_operator_partitioned, outdated_pods};
use crate::{ObservedCluster, Ordinal, Pod, Reason, Step, budget};

/// Rule: a needed member restarts only if that may repair it, and its node accepts its next pod.
pub(crate) fn leaves_needed_member(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::EvictPod { ordinal, .. } = step else {
        return true;
    };
    let Some(pod) = observed.pods.get(ordinal) else {
        return true;
    };

    if !is_protected(observed, *ordinal, pod) {
        return true;
    }

    // The operator reaches no quorum, but some pod is ready, so a quorum exists. The ready pods are
    // too few to form it alone (`is_protected`), so this unready member may be a part of it.
    if is_operator_partitioned(observed) {
        return false;
    }
    may_be_repaired(observed, pod) && !would_stay_pending(observed, *ordinal, pod)
}

/// Returns the reason and the message for a needed member that is not restarted, because its node
/// would not accept its next pod.
pub(crate) fn held_restart(observed: &ObservedCluster) -> Option<(Reason, String)> {
    let held = outdated_pods(observed).filter(|(ordinal, pod)| {
        !pod.is_node_down
            && is_protected(observed, *ordinal, pod)
            && may_be_repaired(observed, pod)
            && would_stay_pending(observed, *ordinal, pod)
    });
    // If several restarts are held back, a pod with a fault of its own is reported first.
    let (ordinal, pod) = held.max_by_key(|(_, pod)| has_fault(pod))?;

    let name = observed.name_of(ordinal);
    let node = pod.node.as_ref()?;
    let message = format!(
        "{name} is not restarted, because the cluster needs its volume, and the node {node} would \
         not accept its next pod: stop any drain of that node and uncordon it, or correct `scheduling`"
    );
    Some((Reason::VolumeStranded, message))
}

/// Returns whether the budget keeps drains away from an unready pod because the cluster needs its
/// member. `is_short` means that fewer pods are ready than the budget requires.
fn is_protected(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> bool {
    let is_voter = match observed.members {
        Some(_) => observed.voters().any(|voter| voter.ordinal == ordinal),
        // Without a quorum all recorded members count, because a recorded learner may have been
        // promoted since.
        None => observed.record.members.contains(&ordinal),
    };

    // No budget applies to a pending pod. A pod is pending if it is halted, or waits on an empty
    // volume.
    let is_pending = pod.is_halted || is_blank(pod);
    is_voter && !is_pending && !pod.is_ready && budget::is_short(observed)
}

/// Returns whether a restart may repair a pod. It cannot if the pod runs the template that all
/// members ran last and has no fault of its own: such a pod is unready only because of the other
/// members. If the operator may not read nodes, this check is all that protects the pod.
fn may_be_repaired(observed: &ObservedCluster, pod: &Pod) -> bool {
    let is_tested = observed.record.rollout.template.as_ref() == Some(&pod.template);

    // A pod that has the current template is outdated only if a user has asked for its restart, and
    // that request is followed.
    let set = observed.set.as_ref();
    let keeps_template = set.is_some_and(|set| set.template == pod.template);

    // The last case is that of expired certificates: no member serves, and only a restart with the
    // template of the next issuer replaces them.
    has_fault(pod) || !is_tested || keeps_template || starts_with_new_certificates(observed)
}

fn has_fault(pod: &Pod) -> bool {
    pod.failure.is_some() || pod.problem.is_some()
}

/// Returns whether a pod has a node now, and its next pod could not return to its volume.
fn would_stay_pending(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> bool {
    pod.node.is_some() && !fits_node_of_volume(observed, ordinal)
}
