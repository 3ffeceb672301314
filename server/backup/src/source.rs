//! The trait [`Source`]: what the thread of the backups needs from the store that it backs up.
//!
//! `member` implements it for the member in this process, and `cluster` for a cluster that is
//! reached through the network.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use metastore_change_archive::{ArchiveDirectory, ProgressCallback};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::layout::{Backup, Name};
use crate::snapshot::SnapshotReader;

/// The maximum time between two files of an archive. Including the time for a probe and a sync, a
/// crash loses the changes of less than twice this time.
pub(crate) const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// How long an archiver that was told to stop still waits for a quorum.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The words with which log messages refer to a source.
pub(crate) struct Terms {
    /// The store, such as "this member".
    pub(crate) store: &'static str,
    /// The flag that names the directory, such as `--backup-dir`.
    pub(crate) directory: &'static str,
    /// The process that writes the backups, such as "member".
    pub(crate) process: &'static str,
}

/// The state of the store after it has applied all that is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    /// The last part of the names of the store's backups.
    pub(crate) log_id: u32,
    pub(crate) revision: i64,
    /// A snapshot that begins from now on includes this revision.
    pub(crate) min_snapshot_revision: i64,
}

/// The values that change whenever users or roles do. A watch does not report such changes, so they
/// need a new snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Users {
    pub(crate) is_auth_enabled: bool,
    /// The revision of the users and roles, which is separate from that of the keys.
    pub(crate) revision: u64,
}

/// When [`Source::refresh`] asks the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refresh {
    /// Only if the last result is too old.
    IfOutdated,
    /// In any case. The users count as unknown from the call until its future has succeeded.
    Now,
}

/// Where the changes of a backup begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// The backup is new. Its changes begin after this revision, which is the
    /// `min_snapshot_revision` of the last [`Position`]. Its snapshot is taken afterwards.
    After(i64),
    /// The backup exists. Its changes continue after its last file.
    Resume,
}

/// Tells a source which archive to write, and when to stop.
pub(crate) struct ArchiveRequest {
    pub(crate) name: Name,
    /// The paths that the backup has once it is complete.
    pub(crate) backup: Backup,
    pub(crate) archive: ArchiveDirectory,
    pub(crate) start: Start,
    /// Cancelled when this archive is to end, for any reason.
    pub(crate) stop: CancellationToken,
    /// Cancelled when the process stops, which also cancels `stop`. It interrupts long work, such
    /// as the computation of a hash.
    pub(crate) exit: CancellationToken,
}

impl ArchiveRequest {
    /// Returns the revision after which `archive_changes` begins. With 0, it continues the existing
    /// files.
    pub(crate) fn after(&self) -> i64 {
        match self.start {
            Start::After(revision) => revision,
            Start::Resume => 0,
        }
    }
}

/// A function that archives changes on the calling thread. It succeeds only if the archive has all
/// changes up to the stop.
pub(crate) type ArchiveTask =
    Box<dyn FnOnce(&Runtime, &mut ProgressCallback<'_>) -> anyhow::Result<()> + Send>;

/// A store that is backed up. Only the methods that return a future wait for the store. The others
/// return what is already known.
pub(crate) trait Source: Send + Sync {
    fn terms(&self) -> &'static Terms;

    /// Updates what is known about the store, such as its size and its users.
    fn refresh(&self, when: Refresh) -> LocalBoxFuture<'_, ()>;

    /// Waits until the store has applied all that is committed, and returns its position.
    fn read_position(&self) -> LocalBoxFuture<'_, anyhow::Result<Position>>;

    /// Returns whether [`Self::read_position`] is likely to succeed.
    fn has_leader(&self) -> bool;

    /// Returns the current revision of the store, or `None` if that would need a request.
    fn revision(&self) -> Option<i64>;

    /// Returns the approximate size of a snapshot.
    fn snapshot_bytes(&self) -> u64;

    /// Returns the state of the users. Returns `None` if it has not been read since the last
    /// snapshot began, or if the last attempt to read it has failed.
    fn users(&self) -> Option<Users>;

    /// Returns whether the store's data may be damaged, so that a backup may be its last good copy.
    fn may_be_damaged(&self) -> bool;

    /// Returns whether an archiver may try to resume an existing backup, such as one that was
    /// written before a restart.
    fn can_resume(&self, name: Name) -> bool;

    /// Starts to read a snapshot. It belongs to the same history as the last [`Position`].
    fn read_snapshot(&self) -> anyhow::Result<SnapshotReader>;

    /// Returns the function that the thread of a new archiver runs.
    fn prepare_archiver(&self, request: ArchiveRequest) -> ArchiveTask;

    /// Sets the metric for the time since the newest backup last had all changes.
    fn set_lag(&self, lag: Duration);

    fn set_backup_bytes(&self, bytes: u64);

    fn count_error(&self);
}
