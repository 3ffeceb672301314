//! The thread that archives the changes of one backup.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use metastore_change_archive::{ArchiveDirectory, ArchiveProgress, HistoryLost, LossKind};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use crate::context::Context;
use crate::errors::ErrorLog;
use crate::layout::{Backup, Name};
use crate::source::{ArchiveRequest, Start};

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The files contain everything up to this revision.
    pub(crate) revision: i64,
    /// When they last had all changes.
    pub(crate) up_to_date: Option<Instant>,
    /// Whether the archiver has ended because the files have changes that the store lacks.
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
    /// Archives the changes of a backup until the process stops or the history is lost.
    pub(crate) fn start(
        context: &Context,
        name: Name,
        backup: &Backup,
        start: Start,
    ) -> io::Result<Self> {
        // The archiver of the last snapshot begins when the others have been told to stop.
        let exit = if context.finish.is_cancelled() {
            &context.stop
        } else {
            &context.finish
        };
        let path = match start {
            Start::After(_) => backup.partial_changes(),
            Start::Resume => backup.changes.clone(),
        };
        let mut archiver = Self {
            archive: ArchiveDirectory::at(&path),
            progress: Arc::default(),
            stop: exit.child_token(),
            thread: None,
        };

        let source = context.setup.source.clone();
        let task = source.prepare_archiver(ArchiveRequest {
            name,
            backup: backup.clone(),
            archive: archiver.archive.clone(),
            start,
            stop: archiver.stop.clone(),
            exit: exit.clone(),
        });
        let progress = archiver.progress.clone();
        let stop = archiver.stop.clone();
        let last_active = context.last_active.clone();
        let runtime = new_runtime()?;

        let thread = thread::Builder::new().name("backup-changes".into());
        archiver.thread = Some(thread.spawn(move || {
            let mut errors = ErrorLog::default();
            let result = task(&runtime, &mut |update| {
                *last_active.lock() = Instant::now();
                record(&progress, &update);
                if let ArchiveProgress::Retrying(failure) = update
                    && !stop.is_cancelled()
                {
                    errors.report(&*source, &failure);
                }
                if stop.is_cancelled() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            });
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

/// Returns a runtime for one thread that may block. The timers of the member's runtime would panic
/// while the process exits.
pub(crate) fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_time().build()
}

fn record(progress: &Mutex<Progress>, update: &ArchiveProgress) {
    match *update {
        ArchiveProgress::UpToDate(revision) => {
            *progress.lock() = Progress {
                revision,
                up_to_date: Some(Instant::now()),
                is_diverged: false,
            };
        }
        ArchiveProgress::CatchingUp(revision) => progress.lock().revision = revision,
        ArchiveProgress::Retrying(_) | ArchiveProgress::Idle => {}
    }
}
