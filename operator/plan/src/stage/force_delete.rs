//! The stage that force-deletes pods on unreachable nodes. Such a pod cannot terminate and keeps
//! its name, so the StatefulSet cannot create a new one.
//!
//! The operator cannot know whether the pod's member still runs. So a safety rule holds the step
//! back until a user confirms that the node is shut down, or the member and its volume are given
//! up. If the node has the taint `node.kubernetes.io/out-of-service`, Kubernetes deletes the pod
//! itself.

use crate::{ObservedCluster, Ordinal, Plan, Pod, Reason, Step};

/// Proposes to force-delete pods that should have terminated.
pub(super) fn force_delete_pods(observed: &ObservedCluster) -> Vec<Plan> {
    let pods = observed.pods.iter();
    let unreachable = pods.filter(|(_, pod)| pod.unreachable_node.is_some());
    let force_delete = |(ordinal, pod): (&Ordinal, &Pod)| Step::ForceDeletePod {
        ordinal: *ordinal,
        pod: pod.uid.clone(),
    };
    unreachable
        .map(force_delete)
        .map(|step| Plan::new(step, Reason::NodeUnreachable))
        .collect()
}
