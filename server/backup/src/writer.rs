//! Continues the newest backup, begins the next one when it is due, and lets the `pruner` delete
//! old ones. The `worker` calls [`BackupWriter::step`] every second, and [`BackupWriter::finish`]
//! when the process stops.
//!
//! No change is lost between two backups: a backup is continued until its successor has a snapshot,
//! and all changes up to that snapshot.

use std::fs::{self, File};
use std::io::Write;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use metastore_change_archive::{FailedSide, unix_time};
use metastore_engine::sync_parent;
use metastore_snapshot::{Integrity, SnapshotFile, read_auth, read_revision};

use crate::archiver::{Archiver, Completeness};
use crate::catalog;
use crate::context::Context;
use crate::directory::{BackupDirectory, delete_unfinished};
use crate::layout::{Backup, Name};
use crate::pruner::Pruner;
use crate::retention::{Decision, SpaceLimit};
use crate::snapshot::Part;
use crate::source::{Refresh, Source, Start, Users};

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After a snapshot, the next one waits long enough to keep snapshots to this average rate.
const SNAPSHOT_BYTES_PER_SECOND: u64 = 5_000_000;
/// The pause after a failed snapshot begins at this minimum, and doubles up to the maximum.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(2);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// The minimum time between two snapshots, if the only reason for the second is that users or roles
/// have changed.
const USERS_INTERVAL: Duration = Duration::from_secs(600);
/// How long the writer waits for a new archive to have the changes up to its snapshot.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest snapshot that is begun while the process stops. A larger one would not be finished
/// in time, but could displace older backups.
const MAX_LAST_SNAPSHOT_BYTES: u64 = 128 << 20;
/// A snapshot is synced each time this many bytes were written. One large sync could delay the
/// member, because a sync of its raft log can wait for other files on the same disk.
const SYNC_BYTES: usize = 8 << 20;

/// Whether an archiver may try to continue the newest backup in the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resumption {
    Allowed,
    /// Further changes need a new backup, unless an archiver is already running.
    Forbidden,
}

/// The newest backup, while its changes are archived.
struct Current {
    name: Name,
    archiver: Archiver,
    /// The state of the users in the backup's snapshot: whether authentication is enabled, and the
    /// revision of users and roles.
    users: Users,
}

impl Current {
    fn new(name: Name, backup: &Backup, archiver: Archiver) -> anyhow::Result<Self> {
        let never_cancel = |_| ControlFlow::Continue(());
        let snapshot = SnapshotFile::open(&backup.snapshot, Integrity::Ignored, &never_cancel);
        let auth = snapshot.and_then(|snapshot| read_auth(&snapshot));
        let auth = auth.with_context(|| backup.snapshot.display().to_string())?;
        Ok(Self {
            name,
            archiver,
            users: Users {
                is_auth_enabled: auth.enabled,
                revision: auth.revision,
            },
        })
    }

    fn is_diverged(&self) -> bool {
        self.archiver.progress().is_diverged
    }

    /// Returns whether users or roles have changed since the snapshot. Only a new snapshot can
    /// record that. Enabling or disabling authentication counts at once, and other changes count
    /// only if the snapshot is at least `min_age` old.
    fn lacks_users(&self, source: &dyn Source, min_age: Duration) -> bool {
        let Some(users) = source.users() else {
            return false;
        };
        let age = Duration::from_secs(unix_time().abs_diff(self.name.unix_time));

        // Until the archiver has been up to date once, the member may be behind its backup, as
        // after a start. Its users are then older than those in the snapshot, which is no change.
        if self.archiver.progress().up_to_date.is_none() {
            return false;
        }
        if self.users.is_auth_enabled != users.is_auth_enabled {
            return true;
        }
        self.users.revision != users.revision && age >= min_age
    }
}

/// Writes the backups into one opened directory.
pub(crate) struct BackupWriter<'c> {
    context: &'c Context,
    /// This field comes before `directory`, so that the archiver ends before the directory's lock
    /// is released.
    current: Option<Current>,
    pub(crate) directory: BackupDirectory,
    pruner: Pruner<'c>,
    resumption: Resumption,
    /// The last backup whose archiver was up to date in this process.
    continued: Option<Name>,
    /// The earliest time for the next snapshot.
    next_snapshot: Instant,
    retry_interval: Duration,
}

impl<'c> BackupWriter<'c> {
    pub(crate) fn new(
        context: &'c Context,
        directory: BackupDirectory,
        resumption: Resumption,
    ) -> Self {
        Self {
            context,
            current: None,
            directory,
            pruner: Pruner::new(context),
            resumption,
            continued: None,
            next_snapshot: Instant::now(),
            retry_interval: MIN_RETRY_INTERVAL,
        }
    }

    /// Keeps the limits, resumes the newest backup if that is possible, and adds a backup if one is
    /// due.
    pub(crate) fn step(&mut self) -> anyhow::Result<()> {
        let source = self.context.source();
        let refreshed = source.refresh(Refresh::IfOutdated);
        let refreshed = self.context.finish.run_until_cancelled(refreshed);
        self.context.runtime.block_on(refreshed);

        let reached_limit = self.maintain()?;
        if reached_limit.is_none() {
            self.resume()?;
        }

        // A new backup is due if no archiver runs, if users have changed since the snapshot, or if
        // the newest backup is old or large enough.
        let lacks_users = |current: &Current| current.lacks_users(source, USERS_INTERVAL);
        let is_due = self.current.as_ref().is_none_or(lacks_users)
            || self.pruner.is_snapshot_due(&self.directory)?;
        if is_due && Instant::now() >= self.next_snapshot && source.has_leader() {
            return self.add_backup();
        }

        match reached_limit {
            Some(reached_limit) => Err(reached_limit.into()),
            None => Ok(()),
        }
    }

    /// Saves the last changes of a process that stops. That needs a last snapshot if no archive has
    /// all changes, or if users have changed.
    pub(crate) fn finish(&mut self) -> anyhow::Result<()> {
        let source = self.context.source();
        let refreshed = source.refresh(Refresh::Now);
        // If the process stops before the refresh ends, the users stay unknown, which is checked
        // below.
        let _ = self.context.run_until_stopped(refreshed);

        // Usually the archive is complete and the users are unchanged, so no snapshot is needed.
        if let Some(current) = &mut self.current
            && current.archiver.finish() == Completeness::Complete
            && !current.lacks_users(source, Duration::ZERO)
        {
            ensure!(
                source.users().is_some(),
                "it is unknown whether users have changed"
            );
            return Ok(());
        }

        // A backup that has diverged gets its mark now, because the checks below may return.
        if self.current.as_ref().is_some_and(Current::is_diverged) {
            self.end_current();
        }

        ensure!(
            !self.context.stop.is_cancelled(),
            self.context.describe_stop()
        );
        ensure!(
            source.has_leader(),
            "{} has no leader, or does not respond",
            source.terms().store
        );
        ensure!(
            source.snapshot_bytes() <= MAX_LAST_SNAPSHOT_BYTES,
            "they need a snapshot, which takes too long for a stop"
        );

        self.maintain()?;
        self.add_backup()
    }

    /// Keeps the limits, and publishes the progress of the archiver. Returns the limit that keeps
    /// changes from being archived, if there is one.
    fn maintain(&mut self) -> anyhow::Result<Option<SpaceLimit>> {
        self.directory.refresh()?;
        self.check_current();

        let mut decision = self.plan()?;
        if decision.reached_limit.is_some() && self.current.is_some() {
            // The archiver pauses, and may resume when there is space again.
            self.resumption = Resumption::Allowed;
            self.end_current();
            // The archiver may have found only now that the member does not continue its backup.
            // That changes which backups may be deleted.
            decision = self.plan()?;
        }

        self.pruner.carry_out(&mut self.directory, &decision)?;
        Ok(decision.reached_limit)
    }

    /// Records the progress of the archiver. Ends the current backup if it has diverged from the
    /// store, if its files have vanished, or if its archiver has ended.
    fn check_current(&mut self) {
        let Some(current) = &self.current else {
            return;
        };
        let usage = self.directory.backups.get_mut(&current.name);
        let is_interrupted = usage.is_none() || current.archiver.has_ended();

        if let Some(usage) = usage {
            usage.changes_bytes += current.archiver.archive.take_added_bytes();
            let progress = current.archiver.progress();
            usage.revision = usage.revision.max(progress.revision);
            if let Some(time) = progress.up_to_date {
                *self.context.up_to_date.lock() = time;
                self.continued = Some(current.name);
            }
        }

        // An archiver also ends when the process stops. It is kept then, because `finish` needs its
        // result.
        if current.is_diverged() || (is_interrupted && !self.context.finish.is_cancelled()) {
            self.end_current();
        }
    }

    fn plan(&mut self) -> anyhow::Result<Decision> {
        self.pruner
            .plan_for_changes(&mut self.directory, self.continued)
    }

    /// Continues the newest backup, if it is intact and the store may still have its history.
    fn resume(&mut self) -> anyhow::Result<()> {
        let Some(name) = self.directory.newest() else {
            return Ok(());
        };
        if !self.context.source().can_resume(name) || self.resumption == Resumption::Forbidden {
            return Ok(());
        }
        // There is only one attempt. If it fails, the next step begins a new backup. `maintain`
        // allows another attempt after it has paused the archiver for lack of space.
        self.resumption = Resumption::Forbidden;

        let backup = self.directory.backup(name);
        let archiver = Archiver::start(self.context, name, &backup, Start::Resume)?;
        let unless_stopped = |_: &Backup| self.context.continue_unless_stopped();
        if let Some(damage) = catalog::verify(&backup, &unless_stopped)?.describe_damage() {
            anyhow::bail!(damage);
        }

        self.current = Some(Current::new(name, &backup, archiver)?);
        Ok(())
    }

    /// Stops the archiver of the current backup, and marks that backup if it has diverged from the
    /// store.
    fn end_current(&mut self) {
        let Some(mut current) = self.current.take() else {
            return;
        };
        current.archiver.finish();

        if let Some(usage) = self.directory.backups.get_mut(&current.name) {
            usage.changes_bytes += current.archiver.archive.take_added_bytes();
        }
        if current.is_diverged() {
            self.pruner
                .record_divergence(&mut self.directory, current.name);
        }
    }

    /// Writes a new backup, and makes it the current one.
    fn add_backup(&mut self) -> anyhow::Result<()> {
        let source = self.context.source();
        self.make_room(source.snapshot_bytes())?;
        let position = self.context.run_until_stopped(source.read_position())?;
        let position = position.context(FailedSide::Source)?;
        self.pruner.check_for_loss(&mut self.directory, position);

        let previous = self.directory.newest();
        let (name, file) = self.directory.begin(unix_time(), position.log_id)?;
        let backup = self.directory.backup(name);
        let archiver = match self.write_backup(name, file, position.min_snapshot_revision) {
            Ok(archiver) => archiver,
            Err(error) => {
                self.next_snapshot = self.next_snapshot.max(Instant::now() + self.retry_interval);
                self.retry_interval = MAX_RETRY_INTERVAL.min(self.retry_interval * 2);
                // If this fails, the files are deleted when the directory is next opened.
                let _ = delete_unfinished(&backup);
                return Err(error.context("save a snapshot"));
            }
        };
        self.retry_interval = MIN_RETRY_INTERVAL;

        // The previous backup ends only now that the new one is complete.
        let current = Current::new(name, &backup, archiver)?;
        self.end_current();
        // `maintain` measures the new backup, so its files so far must not be added again.
        current.archiver.archive.take_added_bytes();
        self.current = Some(current);
        self.resumption = Resumption::Forbidden;

        let flag = source.terms().directory;
        tracing::info!(backup = backup.name, "saved a snapshot to {flag}");
        if let Some(verifier) = &self.context.setup.verifier
            && let Some(previous) = previous
        {
            verifier.add(&self.directory.backup(previous));
        }
        self.maintain().map(drop)
    }

    fn make_room(&mut self, snapshot_bytes: u64) -> anyhow::Result<()> {
        self.pruner
            .make_room_for_snapshot(&mut self.directory, self.continued, snapshot_bytes)
    }

    /// Writes the snapshot of a new backup and the changes up to it, and gives both their final
    /// names. Returns the archiver, which continues to run.
    ///
    /// The archiver is started before the snapshot, with the changes that follow the revision
    /// `after`. Otherwise the store could compact the changes after the snapshot while the snapshot
    /// is written, and they would be lost to the archive.
    fn write_backup(&mut self, name: Name, file: File, after: i64) -> anyhow::Result<Archiver> {
        let backup = self.directory.backup(name);
        let archiver = Archiver::start(self.context, name, &backup, Start::After(after))?;
        let revision = match self.write_snapshot(file)? {
            Some(max_revision) => max_revision,
            None => self.check_download(&backup, after)?,
        };

        // Wait until the archive has reached the revision of the snapshot.
        let since = Instant::now();
        loop {
            let has_ended = archiver.has_ended();
            // The backup is incomplete without a first file of changes. The progress alone does not
            // show that this file exists, because an archiver can report the revision `after`
            // before it has written anything.
            if archiver.progress().revision >= revision && archiver.archive.last_revision()? > 0 {
                break;
            }
            if has_ended || since.elapsed() >= CATCH_UP_TIMEOUT {
                // The archiver itself reports a file that it cannot write.
                let error = anyhow!("the changes up to the snapshot were not archived");
                return Err(error.context(FailedSide::Source));
            }
            std::thread::sleep(POLL_INTERVAL);
        }

        archiver.archive.rename(&backup.changes)?;
        fs::rename(backup.partial_snapshot(), &backup.snapshot)?;
        sync_parent(&backup.snapshot)?;
        Ok(archiver)
    }

    /// Checks a snapshot that has arrived through the network, and returns its revision. Fails if
    /// the snapshot is damaged, or ends before `min_revision`.
    fn check_download(&self, backup: &Backup, min_revision: i64) -> anyhow::Result<i64> {
        let unless_stopped = |_| self.context.continue_unless_stopped();
        let path = backup.partial_snapshot();
        let snapshot = SnapshotFile::open(&path, Integrity::Required, &unless_stopped)?;

        let revision = read_revision(&snapshot)?;
        if revision < min_revision {
            let error = anyhow!(
                "the snapshot ends at revision {revision}, but the member had revision {min_revision} before"
            );
            return Err(error.context(FailedSide::Source));
        }
        Ok(revision)
    }

    /// Writes a snapshot of the source to `file`, and keeps the limits meanwhile. Returns an upper
    /// bound of the snapshot's revision, if the source knows one.
    fn write_snapshot(&mut self, mut file: File) -> anyhow::Result<Option<i64>> {
        let mut reader = self.context.source().read_snapshot()?;
        let mut revision = None;
        let mut unsynced = 0;
        let mut last_checked = Instant::now();

        loop {
            match reader.next()? {
                Part::Start {
                    bytes,
                    max_revision,
                } => {
                    revision = max_revision;
                    let pause = Duration::from_secs(bytes / SNAPSHOT_BYTES_PER_SECOND);
                    self.next_snapshot = Instant::now() + pause.min(MAX_RETRY_INTERVAL);
                    self.make_room(bytes)?;
                }
                Part::Chunk(chunk) => {
                    file.write_all(&chunk)?;
                    unsynced += chunk.len();
                }
                Part::Pending => {}
                Part::End => {
                    file.sync_all()?;
                    return Ok(revision);
                }
            }

            if unsynced >= SYNC_BYTES {
                file.sync_data()?;
                unsynced = 0;
            }

            if last_checked.elapsed() >= CHECK_INTERVAL {
                ensure!(
                    !self.context.stop.is_cancelled(),
                    self.context.describe_stop()
                );
                // Only a full disk gives up the snapshot. The limit of size does not, because the
                // newest backup and the snapshot may exceed it together until the snapshot is
                // complete.
                if let Some(reached_limit @ SpaceLimit::Disk(_)) = self.maintain()? {
                    return Err(reached_limit.into());
                }
                last_checked = Instant::now();
            }
        }
    }
}
