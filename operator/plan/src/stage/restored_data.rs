//! The stage that restarts a cluster on the data of an in-place restore, after the status has
//! recorded that data (docs/decisions/0037-in-place-restore.md).
//!
//! The pods on the former data are deleted. When none is left, all pods are created again, and each
//! switches its volume to the new data when it starts. The first member then has the restored data.
//! The others join it on empty volumes, as after any loss of a volume.

use crate::proposals::stop_pods;
use crate::{ObservedCluster, Plan, Reason, Step};

/// Restarts pods that use former data.
pub(super) fn restart_on_restored_data(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.is_on_replaced_data() {
        return Vec::new();
    }

    let replicas = observed.desired_members();
    // The task `detachCopy` replaces the data in the same way, and differs only in the reported
    // reason.
    let reason = match &observed.task {
        Some(task) if task.spec.detach_copy.is_some() => Reason::Detaching,
        _ => Reason::Restoring,
    };

    // A safety rule holds the restart back until all pods have stopped, so the steps that stop them
    // are taken first.
    let restart = Plan::new(Step::StartOnRestoredData { replicas }, reason);
    std::iter::once(restart)
        .chain(stop_pods(observed, reason))
        .collect()
}
