//! The thread that archives the changes of one backup.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use metastore_change_archive::{ArchiveDirectory, ArchiveProgress, archive_changes};
use metastore_node::Node;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use crate::errors::ErrorLog;
use crate::source::MemberSource;

/// Maximum time between two files. With the time for a probe and a sync, a crash loses less than twice as much.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The files contain everything up to this revision.
    pub(crate) revision: i64,
    /// When they last had all changes.
    pub(crate) up_to_date: Option<Instant>,
}

/// Writes its last file when it is dropped.
pub(crate) struct Archiver {
    pub(crate) archive: ArchiveDirectory,
    progress: Arc<Mutex<Progress>>,
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Archiver {
    /// Archives the changes after a revision, or after the existing files, until the member `stop`s or the history is lost.
    pub(crate) fn start(
        node: &Node,
        path: &Path,
        after: i64,
        stop: &CancellationToken,
    ) -> io::Result<Self> {
        let mut archiver = Self {
            archive: ArchiveDirectory::at(path),
            progress: Arc::default(),
            stop: stop.child_token(),
            thread: None,
        };
        let source = MemberSource {
            node: node.clone(),
            stop: archiver.stop.clone(),
        };
        let (archive, progress) = (archiver.archive.clone(), archiver.progress.clone());
        let runtime = new_runtime()?;
        let thread = thread::Builder::new().name("backup-changes".into());
        archiver.thread = Some(thread.spawn(move || {
            if let Err(error) = runtime.block_on(run(source, &archive, after, &progress)) {
                let reason = format!("{error:#}");
                tracing::info!(reason, "the changes of a backup cannot be continued");
            }
            // The hash of all keys may still be running.
            runtime.shutdown_background();
        })?);
        Ok(archiver)
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.stop.cancel();
        // A panic has been reported already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Returns a runtime for one thread that may block. The timers of the member's runtime would panic while the process exits.
pub(crate) fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_time().build()
}

async fn run(
    mut source: MemberSource,
    archive: &ArchiveDirectory,
    after: i64,
    progress: &Mutex<Progress>,
) -> anyhow::Result<()> {
    let (node, stop) = (source.node.clone(), source.stop.clone());
    let mut errors = ErrorLog::default();
    let mut observe = |update| {
        match update {
            ArchiveProgress::UpToDate(revision) => {
                let up_to_date = Some(Instant::now());
                *progress.lock() = Progress {
                    revision,
                    up_to_date,
                };
            }
            ArchiveProgress::CatchingUp(revision) => progress.lock().revision = revision,
            ArchiveProgress::Retrying(error) if !stop.is_cancelled() => {
                errors.report(&node, &error)
            }
            ArchiveProgress::Retrying(_) | ArchiveProgress::Idle => {}
        }
        !stop.is_cancelled()
    };
    archive_changes(&mut source, archive, after, WRITE_INTERVAL, &mut observe).await
}
