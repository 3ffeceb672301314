//! The part of the observation that describes the source and the progress of a restore or a
//! migration. The operator derives it from the backup and from the Jobs that do the work.
//! `stage/restore.rs` acts on it for a new cluster, and `task/restore.rs` for a running one.

use metastore_crd::{Destination, RecoveryTarget};

use crate::ObservedCluster;

/// Progress of a restore or migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreProgress {
    /// The backup does not exist, or is not complete.
    WaitingForBackup,
    /// The backup can be restored.
    Ready(BackupFile),
    /// The migration has not started.
    MigrationPending,
    /// The migration is running.
    Migrating(MigrationPod),
    /// The backup is being restored.
    Running,
    /// The restore failed with this error.
    Failed(String),
    /// The data is complete on the volume with this ID.
    Done(String),
}

/// Progress of an in-place restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InPlaceRestore {
    /// Progress of the Job that tests the backup: it restores the backup and discards the result.
    pub trial: RestoreProgress,
    /// Progress of the Job that restores the backup next to the first member's data.
    pub restoration: RestoreProgress,
}

impl InPlaceRestore {
    /// Returns whether the backup is known to be restorable.
    pub fn is_possible(&self) -> bool {
        let has_started = matches!(
            self.restoration,
            RestoreProgress::Running | RestoreProgress::Done(_)
        );
        has_started || matches!(self.trial, RestoreProgress::Done(_))
    }
}

/// The file of a backup that is to be restored or copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFile {
    /// The location of the file. Its `path` includes the file name, unless there is a `search`.
    pub file: Destination,
    /// What to search for in the directory `file`, if the file is not known yet.
    pub search: Option<BackupSearch>,
    /// The SHA-256 of the file in hexadecimal, if known.
    pub sha256: Option<String>,
    /// How far the change archive is replayed; `None` if the archive is not used.
    pub until: Option<RecoveryTarget>,
}

/// Which backup to find in a directory: the newest one of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSearch {
    /// Namespace and name of the cluster that was backed up, separated by a slash.
    pub source_cluster: String,
    /// The Unix time after which backups are ignored.
    pub before: Option<i64>,
}

/// The pod of a migration, which replicates the source cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrationPod {
    /// The pod's unique name; `None` while it does not run.
    pub pod: Option<String>,
    /// Whether the pod was informed that the source's clients are stopped.
    pub has_switch_over_annotation: bool,
    pub report: MigrationReport,
}

/// Report of a migration pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationReport {
    /// The pod reports none of the states below: the initial copy is not complete, or the migration
    /// is finished.
    #[default]
    Other,
    /// All changes up to this revision are replicated.
    Replicating(i64),
    SourceUnreachable,
    /// The source, at this revision, still receives writes although its clients should be stopped.
    SourceStillWritten(i64),
}

impl MigrationReport {
    /// Returns the newest revision of the report, if it has one.
    pub fn revision(self) -> Option<i64> {
        match self {
            Self::Replicating(revision) | Self::SourceStillWritten(revision) => Some(revision),
            Self::Other | Self::SourceUnreachable => None,
        }
    }
}

/// Returns whether an in-place restore replaces the members' data, and the backup is known to be
/// restorable.
pub(crate) fn is_data_being_replaced(observed: &ObservedCluster) -> bool {
    let restore = observed.in_place_restore.as_ref();
    restore.is_some_and(InPlaceRestore::is_possible) || observed.is_on_replaced_data()
}
