//! The checks before a recovery or an in-place restore stops all members. Every pod must be able to
//! terminate, and the member with which the cluster starts again must be able to run on its volume.
//! Otherwise the task would stop a cluster that it cannot start again. Each check returns its
//! problem as a message, or `None`.

use crate::members::commands::delete_command;
use crate::observed::has_no_serving_member;
use crate::{Health, ObservedCluster, Ordinal, Pod, PodProblem, VolumeContent};

/// Returns why the cluster would not start again from the volume of `first` if all pods were
/// stopped now.
pub(crate) fn stop_blocker(observed: &ObservedCluster, first: Ordinal) -> Option<String> {
    unreachable_volume_message(observed, first)
        .or_else(|| stuck_pod_message(observed))
        .or_else(|| unmounted_volume_message(observed, first))
}

/// Returns why no new pod can mount the local volume of an ordinal. A terminating volume is no
/// problem, because another volume will replace it.
pub(crate) fn unreachable_volume_message(
    observed: &ObservedCluster,
    ordinal: Ordinal,
) -> Option<String> {
    // A volume that is not bound to a known node has no `node_of_volume`, and passes the check. A
    // volume is out of reach if its node is deleted, or accepts no pods.
    let node = observed.node_of_volume(ordinal)?;

    if !observed.is_volume_out_of_reach(ordinal) || observed.is_volume_terminating(ordinal) {
        return None;
    }

    let name = observed.name_of(ordinal);
    let state = match observed.node(node) {
        None => "is deleted",
        Some(node) if node.is_cordoned => {
            "is cordoned or tainted (first stop any drain of it, which would finish while no pod runs)"
        }
        Some(_) => "accepts no pods",
    };
    Some(format!(
        "the volume of {name} is on the node {node}, which {state}"
    ))
}

/// Returns which pod could not terminate, because its node does not respond.
fn stuck_pod_message(observed: &ObservedCluster) -> Option<String> {
    let is_stuck = |(ordinal, pod): &(&Ordinal, &Pod)| {
        // Kubernetes needs up to a minute to notice that a node has failed. Until then its pods
        // count as ready, so a ready pod whose member does not respond counts as stuck, too.
        let member = observed.member(**ordinal);
        let is_silent = member.is_some_and(|member| member.health == Health::Unreachable);
        pod.is_node_down
            || pod.unreachable_node.is_some()
            || (is_silent && pod.is_ready && !pod.is_terminating)
    };

    let (ordinal, _) = observed.pods.iter().find(is_stuck)?;
    Some(format!(
        "the node of {} does not seem to respond",
        observed.name_of(*ordinal)
    ))
}

/// Returns a message if the pod of an ordinal has not mounted its volume. Only a pod that has
/// mounted a volume shows that a node can mount it. This check needs no permission to read nodes.
fn unmounted_volume_message(observed: &ObservedCluster, ordinal: Ordinal) -> Option<String> {
    // If the StatefulSet has no pods, none can show anything, and the check passes.
    let is_requested = observed.set.as_ref().is_some_and(|set| set.replicas > 0);
    let pod = observed.pods.get(&ordinal);
    // A pod has mounted its volume if it has reported the content, or has found corrupt data there.
    let has_mounted = pod.is_some_and(|pod| {
        !pod.is_terminating && (pod.volume != VolumeContent::Unknown || pod.has_corrupt_data)
    });

    // The pod may be pending only because the other pods occupy all places that the spec allows. If
    // none of them serves, they can be stopped to make room. That is assumed only if the pod has no
    // volume yet, or the node of its volume is known.
    let is_unschedulable =
        pod.is_some_and(|pod| matches!(pod.problem, Some(PodProblem::Unschedulable(_))));
    let has_node = !has_volume(observed, ordinal) || observed.node_of_volume(ordinal).is_some();
    let is_displaced = is_unschedulable && has_node && has_no_serving_member(observed);

    if !is_requested || has_mounted || is_displaced {
        return None;
    }
    Some(format!(
        "{} has not mounted its volume, and the conditions of the cluster have the cause",
        observed.name_of(ordinal)
    ))
}

/// Returns how a user gives up a volume that no pod can mount, as an addition to a message.
pub(crate) fn new_volume_advice(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    let pod = observed.pods.get(&ordinal);
    let is_unmounted = pod.is_some_and(|pod| pod.volume == VolumeContent::Unknown);
    if !is_unmounted || !has_volume(observed, ordinal) {
        return String::new();
    }
    format!(
        ". If the volume of {} is permanently lost, `{}` replaces it with an empty one",
        observed.name_of(ordinal),
        delete_command(observed, ordinal),
    )
}

fn has_volume(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let claim = observed.claims.get(&ordinal);
    claim.is_some_and(|claim| !claim.lacks_volume())
}
