//! The thread that continues the newest backup, begins the next one, and deletes old ones.
//!
//! Guarantees that a backup is continued until its successor has a snapshot and all changes up to it.

use std::fs::{self, File};
use std::io::Write;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use metastore_engine::sync_parent;
use metastore_node::Node;
use metastore_snapshot::{Integrity, SnapshotFile, read_auth};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::archiver::Archiver;
use crate::directory::{BackupDirectory, delete_unfinished};
use crate::errors::ErrorLog;
use crate::layout::{Backup, Name};
use crate::retention::{Limits, Obstacle, Situation};
use crate::snapshot::{Part, SnapshotReader};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a snapshot is this many times as long as it has taken to write, which limits their share of the time.
const PAUSE_FACTOR: u32 = 20;
/// The pause after a failed snapshot doubles between these.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(2);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum time between snapshots that only changed users and roles have caused.
const USERS_INTERVAL: Duration = Duration::from_secs(600);
/// Timeout until a new archive has the changes up to its snapshot.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// A snapshot is synced in steps, because a sync of the log can wait for other files of its disk.
const SYNC_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub directory: PathBuf,
    pub limits: Limits,
    /// The directories of the member's data and log.
    pub member_directories: Vec<PathBuf>,
}

pub(crate) struct Worker {
    pub(crate) node: Node,
    pub(crate) options: Options,
    pub(crate) runtime: Runtime,
    pub(crate) stop: CancellationToken,
    /// When the newest backup last had all changes.
    pub(crate) up_to_date: Arc<Mutex<Instant>>,
}

impl Worker {
    pub(crate) fn run(&self) {
        let (mut errors, mut was_opened) = (ErrorLog::default(), false);
        loop {
            if let Err(error) = self.use_directory(&mut was_opened, &mut errors) {
                errors.report(&self.node, &format!("{error:#}"));
            }
            if !self.pause(CHECK_INTERVAL) {
                return;
            }
        }
    }

    /// Keeps backups until the member stops or the directory vanishes.
    fn use_directory(&self, was_opened: &mut bool, errors: &mut ErrorLog) -> anyhow::Result<()> {
        let path = &self.options.directory;
        // A directory that has vanished may have been unmounted, or deleted together with the member's files.
        if !*was_opened {
            BackupDirectory::create(path).context("create the directory")?;
        }
        let mut writer = BackupWriter {
            worker: self,
            directory: BackupDirectory::open(path)?,
            current: None,
            // Files may have been written to its predecessor.
            can_resume: !std::mem::replace(was_opened, true),
            continued: None,
            next_snapshot: Instant::now(),
            retry_interval: MIN_RETRY_INTERVAL,
        };
        while writer.directory.is_in_place() {
            if let Err(error) = writer.step()
                && !self.stop.is_cancelled()
            {
                errors.report(&self.node, &format!("{error:#}"));
            }
            if !self.pause(CHECK_INTERVAL) {
                return Ok(());
            }
        }
        anyhow::bail!("the directory has vanished; backups continue when it exists again")
    }

    /// Returns whether the member still runs afterwards.
    fn pause(&self, duration: Duration) -> bool {
        let stopped = async { timeout(duration, self.stop.cancelled()).await };
        self.runtime.block_on(stopped).is_err()
    }
}

/// The newest backup, while its changes are archived.
struct Current {
    name: Name,
    archiver: Archiver,
    /// Whether authentication is enabled in the snapshot, and its revision of users and roles.
    auth: (bool, u64),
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
            auth: (auth.enabled, auth.revision),
        })
    }

    /// Returns whether users have changed, which only a snapshot records.
    fn lacks_users(&self, node: &Node) -> bool {
        let (is_enabled, revision) = self.auth;
        let age = Duration::from_secs(unix_time().abs_diff(self.name.unix_time));
        // A member that has just started may be behind its backup.
        self.archiver.progress().up_to_date.is_some()
            && (is_enabled != node.view().is_auth_enabled()
                || revision != node.view().auth().revision() && age >= USERS_INTERVAL)
    }
}

struct BackupWriter<'w> {
    worker: &'w Worker,
    /// Dropped before the directory's lock.
    current: Option<Current>,
    directory: BackupDirectory,
    /// Whether an archiver may try to continue the newest backup.
    can_resume: bool,
    /// The last backup that was up to date in this process.
    continued: Option<Name>,
    next_snapshot: Instant,
    retry_interval: Duration,
}

impl BackupWriter<'_> {
    fn step(&mut self) -> anyhow::Result<()> {
        let obstacle = self.maintain()?;
        if obstacle.is_none() {
            self.resume()?;
        }
        let node = &self.worker.node;
        let lacks_data = |current: &Current| current.lacks_users(node);
        let is_due =
            self.current.as_ref().is_none_or(lacks_data) || self.situation()?.is_snapshot_due();
        if is_due && Instant::now() >= self.next_snapshot && node.status().has_leader() {
            return self.add_backup();
        }
        obstacle.map_or(Ok(()), |obstacle| Err(obstacle.into()))
    }

    /// Keeps the limits, and publishes the progress. Returns why no changes are archived, if space is the reason.
    fn maintain(&mut self) -> anyhow::Result<Option<Obstacle>> {
        self.directory.refresh()?;
        if let Some(current) = &self.current {
            let usage = self.directory.backups.get_mut(&current.name);
            let is_lost = usage.is_none() || current.archiver.has_ended();
            if let Some(usage) = usage {
                usage.changes_bytes += current.archiver.archive.take_added_bytes();
                if let Some(time) = current.archiver.progress().up_to_date {
                    *self.worker.up_to_date.lock() = time;
                    self.continued = Some(current.name);
                }
            }
            if is_lost {
                self.end_current();
            }
        }
        let situation = self.situation()?;
        let decision = situation.make_room_for_changes();
        let metrics = self.worker.node.metrics();
        metrics.set_backup_bytes(situation.bytes());
        if decision.obstacle.is_some() {
            self.can_resume |= self.current.is_some();
            self.end_current();
        }
        self.directory.delete_oldest(decision.deletions)?;
        Ok(decision.obstacle)
    }

    fn situation(&self) -> anyhow::Result<Situation> {
        let options = &self.worker.options;
        Ok(Situation {
            limits: options.limits,
            backups: self.directory.backups.values().copied().collect(),
            disk: self.directory.disk(&options.member_directories)?,
            unix_time: unix_time(),
            is_newest_continued: self.continued == self.directory.newest(),
        })
    }

    fn resume(&mut self) -> anyhow::Result<()> {
        if std::mem::take(&mut self.can_resume)
            && let Some(name) = self.directory.newest()
        {
            let (backup, worker) = (self.directory.backup(name), self.worker);
            let archiver = Archiver::start(&worker.node, &backup.changes, 0, &worker.stop)?;
            self.current = Some(Current::new(name, &backup, archiver)?);
        }
        Ok(())
    }

    fn end_current(&mut self) {
        if let Some(Current { name, archiver, .. }) = self.current.take() {
            let archive = archiver.archive.clone();
            drop(archiver);
            if let Some(usage) = self.directory.backups.get_mut(&name) {
                usage.changes_bytes += archive.take_added_bytes();
            }
        }
    }

    fn add_backup(&mut self) -> anyhow::Result<()> {
        let node = &self.worker.node;
        self.make_room(node.store().logical_bytes())?;
        // The snapshot must include the revision after which the archive begins.
        let after = node.store().revision();
        let applied = self
            .worker
            .stop
            .run_until_cancelled(node.wait_all_applied());
        let applied = self.worker.runtime.block_on(applied);
        applied.context("the member stops")??;

        let (name, file) = self.directory.begin(unix_time())?;
        let backup = self.directory.backup(name);
        match self.write_backup(&backup, file, after) {
            Ok(archiver) => {
                self.retry_interval = MIN_RETRY_INTERVAL;
                let current = Current::new(name, &backup, archiver)?;
                self.end_current();
                current.archiver.archive.take_added_bytes();
                (self.current, self.can_resume) = (Some(current), false);
                tracing::info!(backup = backup.name, "saved a snapshot to --backup-dir");
                self.maintain().map(drop)
            }
            Err(error) => {
                self.next_snapshot = self.next_snapshot.max(Instant::now() + self.retry_interval);
                self.retry_interval = MAX_RETRY_INTERVAL.min(self.retry_interval * 2);
                // The next start tries again.
                let _ = delete_unfinished(&backup);
                Err(error.context("save a snapshot"))
            }
        }
    }

    fn make_room(&mut self, snapshot_bytes: u64) -> anyhow::Result<()> {
        let decision = self.situation()?.make_room_for_snapshot(snapshot_bytes);
        self.directory.delete_oldest(decision.deletions)?;
        decision
            .obstacle
            .map_or(Ok(()), |obstacle| Err(obstacle.into()))
    }

    /// The archive begins first, because a compaction could pass the snapshot while it is written.
    fn write_backup(
        &mut self,
        backup: &Backup,
        file: File,
        after: i64,
    ) -> anyhow::Result<Archiver> {
        let worker = self.worker;
        let archiver = Archiver::start(&worker.node, &backup.changes, after, &worker.stop)?;
        let since = Instant::now();
        let revision = self.write_snapshot(file)?;
        self.next_snapshot =
            Instant::now() + MAX_RETRY_INTERVAL.min(since.elapsed() * PAUSE_FACTOR);
        let since = Instant::now();
        loop {
            let has_ended = archiver.has_ended();
            if archiver.progress().revision >= revision {
                break;
            }
            let can_continue = !has_ended && since.elapsed() < CATCH_UP_TIMEOUT;
            ensure!(can_continue, "the changes up to it were not archived");
            std::thread::sleep(POLL_INTERVAL);
        }
        fs::rename(backup.partial_snapshot(), &backup.snapshot)?;
        sync_parent(&backup.snapshot)?;
        Ok(archiver)
    }

    /// Returns an upper bound of the snapshot's revision.
    fn write_snapshot(&mut self, mut file: File) -> anyhow::Result<i64> {
        let mut reader = SnapshotReader::start(&self.worker.node)?;
        let (mut revision, mut unsynced, mut last_checked) = (0, 0, Instant::now());
        loop {
            match reader.next()? {
                Part::Start {
                    bytes,
                    max_revision,
                } => {
                    revision = max_revision;
                    self.make_room(bytes)?;
                }
                Part::Chunk(chunk) => {
                    file.write_all(&chunk)?;
                    unsynced += chunk.len();
                }
                Part::Pending => {}
                Part::End => return Ok(file.sync_all().map(|()| revision)?),
            }
            if unsynced >= SYNC_BYTES {
                file.sync_data()?;
                unsynced = 0;
            }
            if last_checked.elapsed() >= CHECK_INTERVAL {
                ensure!(!self.worker.stop.is_cancelled(), "the member stops");
                if let Some(obstacle @ Obstacle::Disk(_)) = self.maintain()? {
                    return Err(obstacle.into());
                }
                last_checked = Instant::now();
            }
        }
    }
}

fn unix_time() -> u64 {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed();
    elapsed.unwrap_or_default().as_secs()
}
