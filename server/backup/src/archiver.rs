//! The thread that archives the changes of one backup.
//!
//! The `writer` starts an archiver for each backup that it begins or resumes, and polls its
//! progress. The source of the backups provides the task that the thread runs.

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

/// What an archiver has reported so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The files of the archive contain all changes up to this revision.
    pub(crate) revision: i64,
    /// The last moment at which the files had all changes of the store; `None` until they first
    /// have.
    pub(crate) up_to_date: Option<Instant>,
    /// Whether the archiver has ended because the files have changes that the store lacks.
    pub(crate) is_diverged: bool,
}

/// How complete an archive is after its archiver has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Completeness {
    /// The archive has all changes up to the moment at which the archiver was told to stop.
    Complete,
    /// The archiver has failed, or its result was already taken. Changes may be missing.
    Unknown,
}

/// The handle of the thread. Dropping it stops the thread, and waits until the last file is
/// written.
pub(crate) struct Archiver {
    pub(crate) archive: ArchiveDirectory,
    progress: Arc<Mutex<Progress>>,
    stop: CancellationToken,
    thread: Option<JoinHandle<anyhow::Result<()>>>,
}

impl Archiver {
    /// Starts a thread that archives the changes of a backup until it is told to stop, the process
    /// stops, or the store no longer continues the history of the backup.
    pub(crate) fn start(
        context: &Context,
        name: Name,
        backup: &Backup,
        start: Start,
    ) -> io::Result<Self> {
        // `exit` is the token that tells the archiver that the process stops. Usually it is
        // `context.finish`, which is cancelled when the process begins to stop. But such a process
        // may still take one last snapshot. The archiver of that snapshot must run until
        // `context.stop`, which is cancelled a moment later.
        let exit = if context.finish.is_cancelled() {
            &context.stop
        } else {
            &context.finish
        };

        // The directory of a new backup has a temporary name until the backup is complete.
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

            // Do not wait for blocking tasks: a hash of all keys may still be being computed.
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

    /// Stops the thread, and waits until it has written its last file.
    pub(crate) fn finish(&mut self) -> Completeness {
        self.stop.cancel();
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(Ok(()))) => Completeness::Complete,
            // The thread has already reported its error or panic.
            _ => Completeness::Unknown,
        }
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.finish();
    }
}

/// Returns a runtime for one thread, which is allowed to block. The threads of the backups do not
/// use the member's runtime, because its timers would panic while the process exits.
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
