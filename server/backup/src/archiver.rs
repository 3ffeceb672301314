//! The thread that archives the changes of one backup.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::ensure;
use metastore_change_archive::{
    ArchiveDirectory, ArchiveProgress, HistoryLost, LossKind, archive_changes,
};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use crate::context::Context;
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
    /// Whether the archiver has ended because the files have changes that the member lacks.
    pub(crate) is_diverged: bool,
}

/// Writes its last file when it is dropped.
pub(crate) struct Archiver {
    pub(crate) archive: ArchiveDirectory,
    progress: Arc<Mutex<Progress>>,
    stop: CancellationToken,
    thread: Option<JoinHandle<anyhow::Result<()>>>,
}

impl Archiver {
    /// Archives the changes after a revision, or after the existing files, until the member stops
    /// or the history is lost.
    pub(crate) fn start(context: &Context, path: &Path, after: i64) -> io::Result<Self> {
        // The archiver of the last snapshot begins when the others have been told to stop.
        let stop = if context.finish.is_cancelled() {
            &context.stop
        } else {
            &context.finish
        };
        let mut archiver = Self {
            archive: ArchiveDirectory::at(path),
            progress: Arc::default(),
            stop: stop.child_token(),
            thread: None,
        };
        let source = MemberSource {
            node: context.node.clone(),
            stop: archiver.stop.clone(),
        };
        let (archive, progress) = (archiver.archive.clone(), archiver.progress.clone());
        let last_active = context.last_active.clone();
        let runtime = new_runtime()?;
        let thread = thread::Builder::new().name("backup-changes".into());
        archiver.thread = Some(thread.spawn(move || {
            let result = runtime.block_on(run(source, &archive, after, &progress, &last_active));
            if let Err(error) = &result {
                let reason = format!("{error:#}");
                tracing::info!(reason, "the changes of a backup cannot be continued");
                let kind = error.downcast_ref::<HistoryLost>().map(|lost| lost.kind);
                progress.lock().is_diverged = kind == Some(LossKind::Diverged);
            }
            // The hash of all keys may still be running.
            runtime.shutdown_background();
            result
        })?);
        Ok(archiver)
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Writes the last file. Returns whether the archive has all changes up to the stop.
    pub(crate) fn finish(&mut self) -> bool {
        self.stop.cancel();
        // An error or a panic has been reported already.
        matches!(self.thread.take().map(JoinHandle::join), Some(Ok(Ok(()))))
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.finish();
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
    last_active: &Mutex<Instant>,
) -> anyhow::Result<()> {
    let (node, stop) = (source.node.clone(), source.stop.clone());
    let mut errors = ErrorLog::default();
    let mut revision_at_stop = None;
    let mut observe = |update| {
        *last_active.lock() = Instant::now();
        match update {
            ArchiveProgress::UpToDate(revision) => {
                let up_to_date = Some(Instant::now());
                *progress.lock() = Progress {
                    revision,
                    up_to_date,
                    is_diverged: false,
                };
            }
            ArchiveProgress::CatchingUp(revision) => progress.lock().revision = revision,
            ArchiveProgress::Retrying(error) if !stop.is_cancelled() => {
                errors.report(&node, &error)
            }
            ArchiveProgress::Retrying(_) | ArchiveProgress::Idle => {}
        }
        if stop.is_cancelled() && revision_at_stop.is_none() {
            revision_at_stop = Some(node.store().revision());
        }
        revision_at_stop.is_none()
    };
    archive_changes(&mut source, archive, after, WRITE_INTERVAL, &mut observe).await?;

    let archived = archive.last_revision()?;
    ensure!(
        revision_at_stop <= Some(archived),
        "the archiver has stopped at revision {archived}, before the member's last change"
    );
    Ok(())
}
