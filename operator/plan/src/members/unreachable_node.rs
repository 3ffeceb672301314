//! What a user can do about a pod that cannot terminate because its node is unreachable.

use crate::observed::is_data_being_replaced;
use crate::{ObservedCluster, Pod, TaskPriority};

pub(crate) fn unreachable_node_message(observed: &ObservedCluster) -> Option<String> {
    let mut pods = observed.pods.iter();
    let is_unfenced = |pod: &Pod| observed.fenced.as_ref() != Some(&pod.uid);
    // Without a quorum, a recovery or a restore will have to stop all pods.
    let must_stop = observed.members.is_none() || is_data_being_replaced(observed);
    let (ordinal, node) = pods.find_map(|(ordinal, pod)| {
        let down = pod.node.as_ref().filter(|_| pod.is_node_down && must_stop);
        let node = pod
            .unreachable_node
            .as_ref()
            .or(down)
            .filter(|_| is_unfenced(pod))?;
        Some((*ordinal, node))
    })?;
    let mut message = format!(
        "the unreachable node {node} prevents the pod of {} from terminating. If the node is permanently shut down, `kubectl taint \
         node {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume",
        observed.name_of(ordinal),
    );
    // A task for a removed member would fail, and one behind a task that waits for this pod would never start.
    let can_start = observed
        .task
        .as_ref()
        .is_none_or(|task| task.kind().priority() > TaskPriority::Repair);
    if can_start && observed.member(ordinal).is_some() {
        message += &format!(
            ", and a MetaStoreTask with `replaceMember: {{ordinal: {ordinal}, fenced: true}}` creates a new member"
        );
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
