//! Words what a user can do about a pod that cannot terminate because its node is unreachable. The
//! text is added to the conditions of the cluster and of its tasks. The operator cannot know
//! whether the member on such a node still runs, so the user has to confirm that the node is shut
//! down.

use std::collections::BTreeSet;

use crate::names::OUT_OF_SERVICE_TAINT;
use crate::observed::is_data_being_replaced;
use crate::{ObservedCluster, Ordinal, TaskPriority};

/// Returns the ordinals of the pods that have to terminate and cannot, each with the name of its
/// node.
fn stuck_pods(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &str)> {
    // Without a quorum, a recovery or a restore will have to stop all pods.
    let must_stop = observed.members.is_none() || is_data_being_replaced(observed);

    observed.pods.iter().filter_map(move |(ordinal, pod)| {
        // A user has declared in a task that the node of this pod is shut down, so the operator
        // deletes the pod by force.
        let is_fenced = observed.fenced.as_ref() == Some(&pod.uid);
        if is_fenced {
            return None;
        }
        let node = match &pod.unreachable_node {
            Some(node) => node,
            None if pod.is_node_down && must_stop => pod.node.as_ref()?,
            None => return None,
        };
        Some((*ordinal, node.as_str()))
    })
}

fn taint_command(node: &str) -> String {
    format!("`kubectl taint node {node} {OUT_OF_SERVICE_TAINT}=nodeshutdown:NoExecute`")
}

fn is_out_of_service(observed: &ObservedCluster, node: &str) -> bool {
    observed
        .node(node)
        .is_some_and(|node| node.is_out_of_service)
}

/// Returns which unreachable nodes keep pods from terminating, and what the user can do; `None` if
/// no pod is stuck.
pub(crate) fn unreachable_node_message(observed: &ObservedCluster) -> Option<String> {
    let unconfirmed =
        || stuck_pods(observed).filter(|(_, node)| !is_out_of_service(observed, node));
    let Some((ordinal, node)) = unconfirmed().next() else {
        let (ordinal, node) = stuck_pods(observed).next()?;
        return Some(format!(
            "the node {node} has the taint `out-of-service`, so Kubernetes is about to delete the pod of {}",
            observed.name_of(ordinal),
        ));
    };

    // An operator that may not read nodes cannot see the taint.
    let proviso = match observed.nodes {
        Some(_) => "",
        None => " and does not have this taint yet",
    };
    let mut message = format!(
        "the unreachable node {node} prevents the pod of {} from terminating. If the node is permanently shut down{proviso}, {} deletes the \
         pod and releases its volume",
        observed.name_of(ordinal),
        taint_command(node),
    );

    // The task `replaceMember` is suggested only if it can run. It would fail for a removed member,
    // and it would never start behind another task that waits for this pod. It goes ahead only of
    // tasks that come later in the order of priorities, which are those for maintenance.
    let can_start = observed
        .task
        .as_ref()
        .is_none_or(|task| task.kind().priority() > TaskPriority::Repair);
    if can_start && observed.member(ordinal).is_some() {
        message += &format!(
            ", and a MetaStoreTask with `replaceMember: {{ordinal: {ordinal}, fenced: true}}` creates a new member"
        );
    }

    let others: BTreeSet<_> = unconfirmed().map(|(_, other)| other).collect();
    for other in others.into_iter().filter(|other| *other != node) {
        message += &format!("; likewise for {other}, {}", taint_command(other));
    }
    Some(message)
}

/// Adds to a message which unreachable node may be the cause.
pub(crate) fn append_unreachable_node(observed: &ObservedCluster, message: String) -> String {
    match unreachable_node_message(observed) {
        Some(node) => format!("{}; {node}", message.trim_end_matches('.')),
        None => message,
    }
}
