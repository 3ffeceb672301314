//! The condition message for the migration of another cluster's data into a new cluster
//! (`bootstrap.migrate`). The steps are proposed in `stage/restore.rs`.
//!
//! The source remains in use during a migration. A pod replicates it into the first member's volume
//! until a user declares that the source's clients are stopped. After that the new cluster starts
//! as it does after a restore.

use crate::user_annotations::FINISH_MIGRATION;
use crate::{MigrationReport, ObservedCluster, RestoreProgress};

/// Returns the progress as a condition message. It contains no revision, so that the status does
/// not change with every write.
pub(crate) fn migration_message(observed: &ObservedCluster) -> Option<String> {
    let Some(RestoreProgress::Migrating(migration)) = &observed.restoration else {
        return None;
    };

    let name = &observed.cluster.name;
    // `switch_over` is true when the user has declared that the source's clients are stopped.
    let is_switch_over_requested = observed.cluster.switch_over;
    Some(match migration.report {
        MigrationReport::SourceUnreachable => format!(
            "the source is unreachable, retrying; see `kubectl logs job/{name}-restore`"
        ),
        MigrationReport::SourceStillWritten(_) => {
            "the source still receives writes: the cluster starts when the source's clients are stopped"
                .into()
        }
        MigrationReport::Replicating(_) if !is_switch_over_requested => format!(
            "the source's data is replicated continuously (`status.migration`); stop the source's clients, and then run \
             `kubectl annotate metastorecluster {name} {}=true`",
            FINISH_MIGRATION.name
        ),
        MigrationReport::Replicating(_) => "the last changes of the source are being replicated and compared".into(),
        MigrationReport::Other => "the source's data is being copied while it remains in use".into(),
    })
}
