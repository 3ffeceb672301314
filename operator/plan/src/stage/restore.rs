//! Creates a new cluster from a backup. It is restored into the first member's volume before any
//! member's pod exists, and the other members then join as in any scale-out
//! (docs/decisions/0032-one-member-restores.md). Data of another cluster is migrated in the same
//! way while that cluster remains in use.

use crate::proposals::wait_for_termination;
use crate::restore::blocked_message;
use crate::{MigrationPod, ObservedCluster, Plan, Reason, RestoreProgress, Step};

/// Fills the first member's volume with the data that the spec names.
pub(super) fn restore_initial_data(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(restoration) = &observed.restoration else {
        return Vec::new();
    };
    // The cluster exists already, but its status was lost. The status is restored when its members
    // respond.
    if observed.set.is_some() {
        let has_quorum = observed.members.is_some();
        return (!has_quorum)
            .then(|| Plan::wait(Reason::VolumeInUse))
            .into_iter()
            .collect();
    }
    // The same applies to pods whose StatefulSet was deleted, once they have another one.
    if observed.pods.values().any(|pod| !pod.is_terminating) {
        return Vec::new();
    }
    // The pods of a deleted cluster with the same name still use the volume.
    if !observed.pods.is_empty() {
        return vec![wait_for_termination(observed, Reason::FormerEnding)];
    }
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

/// Informs the migration pod that the source's clients are stopped; the pod then finishes
/// automatically.
fn switch_over(observed: &ObservedCluster, migration: &MigrationPod) -> Plan {
    let is_requested = observed.cluster.switch_over && !migration.has_switch_over_annotation;
    match migration.pod.clone().filter(|_| is_requested) {
        Some(pod) => Plan::new(Step::SwitchOver { pod }, Reason::Migrating),
        None => Plan::wait(Reason::Migrating),
    }
}
