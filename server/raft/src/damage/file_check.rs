//! Notices that the files of a running member are gone, and passes each corrupt read on to the
//! scrub task, which confirms it. The task that purges the log runs both checks every second.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use metastore_mvcc::{Health, Store};
use metastore_proto::Severity;
use metastore_wal::ScrubPosition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::log::store::LogStore;
use crate::shared_state::SharedState;

/// The files of a running member, and what the tasks that watch them tell each other.
pub(crate) struct FileCheck {
    pub(super) shared: Arc<SharedState>,
    pub(super) log: LogStore,
    pub(super) store: Store,
    pub(super) state_directory: PathBuf,
    log_directory: PathBuf,
    /// The places at which the last corrupt reads began. The scrub task takes them.
    pub(super) corrupt_reads: Mutex<Vec<Place>>,
    /// Wakes the scrub task when `corrupt_reads` has new places.
    pub(super) read_failed: Notify,
    /// The remedy that the task that purges the log should carry out next.
    pub(crate) remedy: Mutex<Option<Remedy>>,
}

/// A position in the engine or in the log, at which a read begins.
#[derive(Debug, Clone)]
pub(super) enum Place {
    State(Vec<u8>),
    Log(ScrubPosition),
}

/// How the member gets rid of a damaged file whose content it has elsewhere. This needs neither
/// another member nor `--auto-repair`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// The state is flushed, which makes the memory engine write a new dump.
    Flush,
    /// The log is purged before this index.
    Purge(u64),
}

impl FileCheck {
    /// Begins to watch the files. From now on, the member is halted if its store reports
    /// corruption.
    pub(crate) fn new(
        shared: &Arc<SharedState>,
        log: &LogStore,
        store: &Store,
        state_directory: &Path,
        log_directory: &Path,
    ) -> Arc<Self> {
        let state = shared.clone();
        let halt_if_corrupt = move |health: &Health| {
            if let Health::Corrupt(cause) = health {
                state.damage.set(Severity::Halted, cause);
            }
        };
        store.on_health(Arc::new(halt_if_corrupt.clone()));
        halt_if_corrupt(&store.health());

        Arc::new(Self {
            shared: shared.clone(),
            log: log.clone(),
            store: store.clone(),
            state_directory: state_directory.to_owned(),
            log_directory: log_directory.to_owned(),
            corrupt_reads: Mutex::default(),
            read_failed: Notify::new(),
            remedy: Mutex::default(),
        })
    }

    /// Returns whether the member has lost its files, which is final. The caller must check this
    /// before it writes anything under their paths, because these may belong to a restore by now.
    ///
    /// The call that first finds the loss also sets the severity `Gone`, and stops the background
    /// work of the log and the engine in their directories.
    pub(crate) fn is_gone(&self) -> bool {
        let damage = &self.shared.damage;
        let log = self.log.wal();
        if damage.severity() == Severity::Gone {
            return true;
        }

        let engine = self.store.engine();
        // The installation of a snapshot deletes the directory of the former engine, but replaces
        // that engine first. So the files are lost only if the engine is still the current one.
        let directory = if engine.is_gone() && Arc::ptr_eq(&engine, &self.store.engine()) {
            &self.state_directory
        } else if log.is_gone() {
            &self.log_directory
        } else {
            return false;
        };

        log.abandon_directory();
        engine.abandon_directory();
        let cause = format!(
            "files in {} were deleted, moved or replaced",
            directory.display()
        );
        damage.set(Severity::Gone, &cause);
        true
    }

    /// Passes the corrupt reads of the engine and of the log on to the scrub task.
    pub(crate) fn collect_corrupt_reads(&self) {
        let state = self.store.engine().take_corrupt_read().map(Place::State);
        let log = self.log.wal().take_corrupt_read().map(Place::Log);
        if state.is_some() || log.is_some() {
            *self.corrupt_reads.lock() = state.into_iter().chain(log).collect();
            self.read_failed.notify_one();
        }
    }
}
