//! The stage that creates a new cluster from a backup. A Job restores the backup into the first
//! member's volume before any member's pod exists, and the other members then join as in any
//! scale-out (docs/decisions/0032-one-member-restores.md). The data of another cluster is migrated
//! in the same way, while that cluster remains in use.

use crate::proposals::wait_for_termination;
use crate::restore::blocked_message;
use crate::{MigrationPod, ObservedCluster, Plan, Reason, RestoreProgress, Step};

/// Fills the first member's volume with the data that the spec names.
pub(super) fn restore_initial_data(observed: &ObservedCluster) -> Vec<Plan> {
    // `restoration` is the progress of the Job. It is `None` if the spec names no initial data, or
    // the cluster is bootstrapped already.
    let Some(restoration) = &observed.restoration else {
        return Vec::new();
    };

    // A StatefulSet shows that the cluster exists already, and that its status was lost. Nothing is
    // restored then. The status is rebuilt when the members respond.
    if observed.set.is_some() {
        if observed.members.is_some() {
            return Vec::new();
        }
        return vec![Plan::wait(Reason::VolumeInUse)];
    }
    // Running pods without a StatefulSet show the same. A later stage gives them a new StatefulSet.
    if observed.pods.values().any(|pod| !pod.is_terminating) {
        return Vec::new();
    }
    // The pods of a deleted cluster with the same name still use the volume.
    if !observed.pods.is_empty() {
        return vec![wait_for_termination(observed, Reason::FormerEnding)];
    }

    // The step `Restore` creates the claim of the first member, the ordinal 0, and the Job. A
    // terminating claim of that name must be gone first.
    let start = |reason| {
        if observed.is_volume_terminating(0) {
            Plan::wait(Reason::VolumeLeaving)
        } else {
            Plan::new(Step::Restore, reason)
        }
    };
    vec![match restoration {
        RestoreProgress::WaitingForBackup => Plan::wait(Reason::BackupAwaited),
        RestoreProgress::Ready(_) => start(Reason::Restoring),
        RestoreProgress::MigrationPending => start(Reason::Migrating),
        RestoreProgress::Migrating(_) | RestoreProgress::Running
            if blocked_message(observed).is_some() =>
        {
            Plan::wait(Reason::JobBlocked)
        }
        RestoreProgress::Migrating(migration) => switch_over(observed, migration),
        RestoreProgress::Running => Plan::wait(Reason::Restoring),
        RestoreProgress::Failed(_) => Plan::wait(Reason::RestoreFailed),
        RestoreProgress::Done(volume) => {
            let volume = volume.clone();
            Plan::new(Step::RecordRestoredVolume { volume }, Reason::Restoring)
        }
    }]
}

/// Once the user has declared on the cluster that the source's clients are stopped, passes that on
/// to the migration pod, which then finishes by itself. Until then, and afterwards, the plan waits.
fn switch_over(observed: &ObservedCluster, migration: &MigrationPod) -> Plan {
    let is_requested = observed.cluster.switch_over && !migration.has_switch_over_annotation;
    if is_requested && let Some(pod) = migration.pod.clone() {
        return Plan::new(Step::SwitchOver { pod }, Reason::Migrating);
    }
    Plan::wait(Reason::Migrating)
}
