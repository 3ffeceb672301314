//! Restarts a cluster on the data of an in-place restore, which is already recorded. The pods on
//! the former data are deleted. When none is left, all pods are created again, and each switches
//! its volume to the new data when it starts (docs/decisions/0037-in-place-restore.md). The first
//! member then has the restored data, and the others join it on empty volumes, as after any volume
//! loss.

use crate::proposals::stop_pods;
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
