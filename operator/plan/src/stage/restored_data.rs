//! Restarts a cluster on the data of an in-place restore, which are already recorded. The pods on the former data are
//! deleted. When none is left, all pods are created again, and each switches its volume to the new data when it starts
//! (docs/decisions/0037-in-place-restore.md). The first member then has the restored data, and the others join it on
//! empty volumes, as after any volume loss.

use super::force_delete::wait_for_termination;
use crate::{ObservedCluster, Plan, Reason, Step};

/// Restarts pods that use former data.
pub(super) fn restart_on_restored_data(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.is_on_replaced_data() {
        return Vec::new();
    }
    let replicas = observed.desired_members();
    let reason = match &observed.task {
        Some(task) if task.spec.detach_copy.is_some() => Reason::Detaching,
        _ => Reason::Restoring,
    };
    let restart = Plan::new(Step::StartOnRestoredData { replicas }, reason);
    std::iter::once(restart)
        .chain(stop_pods(observed, reason))
        .collect()
}

/// Returns the step, or the wait, until no pod runs; `None` if none runs and none can start.
pub(crate) fn stop_pods(observed: &ObservedCluster, reason: Reason) -> Option<Plan> {
    let plan = |step| Some(Plan::new(step, reason));
    match &observed.set {
        Some(set) if set.replicas > 0 => plan(Step::Scale {
            from: set.replicas,
            to: 0,
        }),
        _ if observed.pods.is_empty() => None,
        Some(_) => Some(wait_for_termination(observed, reason)),
        // Pods whose StatefulSet was deleted are deleted by a new one.
        None => plan(Step::CreateStatefulSet { replicas: 0 }),
    }
}
