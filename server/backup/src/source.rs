//! What the writer of the backups needs from the store that it copies.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use metastore_change_archive::{ArchiveDirectory, ProgressCallback};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::layout::{Backup, Name};
use crate::snapshot::SnapshotReader;

/// Maximum time between two files. With the time for a probe and a sync, a crash loses less than
/// twice as much.
pub(crate) const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// How long an archiver that stops waits for a quorum.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The words for a source in the log.
pub(crate) struct Terms {
    /// The store, such as "this member".
    pub(crate) store: &'static str,
    /// The flag of the directory.
    pub(crate) directory: &'static str,
    /// The process that writes the backups, such as "member".
    pub(crate) process: &'static str,
}

/// The store, after it has applied all that is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    /// The last part of the names of its backups.
    pub(crate) log_id: u32,
    pub(crate) revision: i64,
    /// A snapshot that begins from now on includes this revision.
    pub(crate) min_snapshot_revision: i64,
}

/// What identifies the state of users and roles.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Users {
    pub(crate) is_auth_enabled: bool,
    pub(crate) revision: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refresh {
    IfOutdated,
    /// The users are unknown from the call on, until its future has succeeded.
    Now,
}

/// Where the changes of a backup begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// After this revision of the last [`Position`], and the snapshot follows.
    After(i64),
    /// After the existing files.
    Resume,
}

pub(crate) struct ArchiveRequest {
    pub(crate) name: Name,
    /// The files, once the backup is complete.
    pub(crate) backup: Backup,
    pub(crate) archive: ArchiveDirectory,
    pub(crate) start: Start,
    /// Cancelled when this archive is to end.
    pub(crate) stop: CancellationToken,
    /// Cancelled when it ends because the process stops.
    pub(crate) exit: CancellationToken,
}

impl ArchiveRequest {
    /// Returns the argument `after` of `archive_changes`.
    pub(crate) fn after(&self) -> i64 {
        match self.start {
            Start::After(revision) => revision,
            Start::Resume => 0,
        }
    }
}

/// Archives changes on the calling thread. Succeeds only if the archive has all up to the stop.
pub(crate) type ArchiveTask =
    Box<dyn FnOnce(&Runtime, &mut ProgressCallback<'_>) -> anyhow::Result<()> + Send>;

/// Only the futures wait for the store. The other methods return what is known.
pub(crate) trait Source: Send + Sync {
    fn terms(&self) -> &'static Terms;

    /// Updates what is known.
    fn refresh(&self, when: Refresh) -> LocalBoxFuture<'_, ()>;

    /// Waits until the store has applied all that is committed.
    fn read_position(&self) -> LocalBoxFuture<'_, anyhow::Result<Position>>;

    /// Returns whether [`Self::read_position`] is likely to succeed.
    fn has_leader(&self) -> bool;

    /// Returns the revision of the store, if it is known at this very moment.
    fn revision(&self) -> Option<i64>;

    /// Returns the approximate size of a snapshot.
    fn snapshot_bytes(&self) -> u64;

    /// Returns none unless they are known for a time after the last snapshot began.
    fn users(&self) -> Option<Users>;

    /// Returns whether the backups may have the last good copy of the store.
    fn may_be_damaged(&self) -> bool;

    /// Returns whether an archiver may try to continue a backup of an earlier process.
    fn can_resume(&self, name: Name) -> bool;

    /// Starts to read a snapshot of the history of the last [`Position`].
    fn read_snapshot(&self) -> anyhow::Result<SnapshotReader>;

    fn prepare_archiver(&self, request: ArchiveRequest) -> ArchiveTask;

    fn set_lag(&self, lag: Duration);

    fn set_backup_bytes(&self, bytes: u64);

    fn count_error(&self);
}
