//! A backup as its schedule sees it: its result, its progress and the state of its change archive.
//! The operator's controller for schedules derives a [`ScheduledBackup`] from each MetaStoreBackup
//! of a schedule. Retention, copies and the schedule's condition are decided from that list. All
//! times are Unix times.

use metastore_crd::BackupStatus;

use super::archive_state::ChangeArchive;
use super::file_conditions;

/// Progress of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum BackupPhase {
    /// The backup has not started, because the cluster has no reachable member.
    #[default]
    Pending,
    Running {
        /// Time of the last progress.
        since: i64,
        /// The message of the condition that is still unknown.
        message: String,
    },
    /// The backup has finished after this number of seconds.
    Finished(i64),
}

impl BackupPhase {
    /// Returns the phase without the time in which the operator could not reach the API server,
    /// because no progress could be reported then. `contact` is the time since which the operator
    /// has reached the API server.
    #[must_use]
    pub fn observed_since(mut self, contact: i64) -> Self {
        if let Self::Running { since, .. } = &mut self {
            *since = contact.max(*since);
        }
        self
    }

    /// Returns the progress according to a backup's status.
    pub fn of(status: Option<&BackupStatus>) -> Self {
        let Some(status) = status else {
            return Self::Pending;
        };
        let Some(started_at) = &status.started_at else {
            return Self::Pending;
        };
        let started_at = started_at.0.as_second();
        if let Some(completed_at) = &status.completed_at {
            return Self::Finished(completed_at.0.as_second() - started_at);
        }

        // Each condition that has become true counts as progress.
        let fulfilled = file_conditions(status).filter(|condition| condition.status == "True");
        let pending = file_conditions(status).find(|condition| condition.status == "Unknown");
        Self::Running {
            since: fulfilled
                .map(|condition| condition.last_transition_time.0.as_second())
                .fold(started_at, i64::max),
            message: pending
                .map(|condition| condition.message.clone())
                .unwrap_or_default(),
        }
    }
}

/// A backup that a schedule created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledBackup {
    pub name: String,
    /// The time at which the backup's object was created.
    pub started_at: i64,
    /// Whether the backup has succeeded; `None` while it is running. See [`super::has_succeeded`].
    pub succeeded: Option<bool>,
    /// Why the backup has failed. See [`super::failure_message`].
    pub failure: Option<String>,
    pub progress: BackupPhase,
    /// The state of the backup's change archive.
    pub changes: ChangeArchive,
    /// 0 for a backup that the cron expression has started. A schedule also starts a replacement
    /// when the change archive of its last backup cannot continue. For such a backup this is the
    /// number of consecutive replacements, including itself.
    pub replacement: u32,
}

impl ScheduledBackup {
    /// Returns the end of the backup, or its start while it is running: large backups take hours.
    pub(crate) fn finished_at(&self) -> i64 {
        match self.progress {
            BackupPhase::Finished(seconds) => self.started_at + seconds,
            _ => self.started_at,
        }
    }
}

pub(super) fn successful_backups(
    backups: &[ScheduledBackup],
) -> impl Iterator<Item = &ScheduledBackup> {
    let backups = backups.iter();
    backups.filter(|backup| backup.succeeded == Some(true))
}
