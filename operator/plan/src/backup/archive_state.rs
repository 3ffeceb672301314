//! The state of one backup's change archive, as the backup's status reports it. A schedule needs it
//! for retention, which keeps a backup whose changes are still being archived, and to decide when
//! another backup is due (`change_archive.rs`).

use metastore_crd::{ConditionType, MetaStoreBackup};

use super::has_succeeded;

/// State of a backup's change archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeArchive {
    /// The backup has no change archive.
    Disabled,
    /// Changes are archived continuously.
    Running,
    /// Archiving is interrupted, or has not started yet.
    Pending {
        /// The Unix time of the interruption, or of the backup's creation if its status says
        /// nothing about the archive yet.
        since: i64,
    },
    /// No more changes will be archived.
    Ended,
}

impl ChangeArchive {
    /// Returns the state of a backup's change archive according to its status.
    pub fn for_backup(backup: &MetaStoreBackup) -> Self {
        if backup.spec.continuous.is_none() {
            return Self::Disabled;
        }

        let status = backup.status.as_ref();
        let conditions = status.iter().flat_map(|status| &status.conditions);
        let condition = ConditionType::Continuous.find_in(conditions);
        let created_at = backup.metadata.creation_timestamp.as_ref();
        let since = condition
            .map(|condition| &condition.last_transition_time)
            .or(created_at);

        // The condition `Continuous` is true while changes are archived, false when that has ended
        // for good, and unknown or absent otherwise.
        match condition.map(|condition| condition.status.as_str()) {
            Some("True") => Self::Running,
            Some("False") => Self::Ended,
            // The backup itself failed.
            _ if has_succeeded(status) == Some(false) => Self::Ended,
            _ => Self::Pending {
                since: since.map_or(0, |since| since.0.as_second()),
            },
        }
    }

    /// Returns whether a backup may have a change archive. A copy has one if its original had one,
    /// which is assumed unless the copy's status denies it.
    pub fn may_have_changes(backup: &MetaStoreBackup) -> bool {
        let status = backup.status.as_ref();
        let recorded = status.and_then(|status| status.may_have_changes);
        let is_copy = backup.spec.copy_of.is_some();
        backup.spec.continuous.is_some() || (is_copy && recorded != Some(false))
    }

    /// Returns whether more changes may be archived.
    pub fn may_continue(self) -> bool {
        matches!(self, Self::Running | Self::Pending { .. })
    }
}
