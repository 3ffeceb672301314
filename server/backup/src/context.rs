//! The options of the backups, and the [`Context`] that the process passes to the thread of the
//! backups when it starts that thread.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use metastore_data_dir::Location;
use metastore_engine::Kind;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::retention::Limits;
use crate::source::Source;
use crate::verifier::Verifier;

/// The options of a member's own backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub directory: PathBuf,
    pub limits: Limits,
    /// Where the member keeps its data and its log.
    pub member: Location,
}

/// The options of `metastore backup`, which writes the backups of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOptions {
    pub directory: PathBuf,
    pub limits: Limits,
    /// With `--verify`, the engine into which each finished backup is restored.
    pub verification_engine: Option<Kind>,
}

/// Which store is backed up, into which directory, and within which limits.
pub(crate) struct Setup {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) directory: PathBuf,
    pub(crate) limits: Limits,
    /// Where the store keeps its files, if it runs in this process.
    pub(crate) member: Option<Location>,
    pub(crate) verifier: Option<Verifier>,
}

/// What the parts of the thread of the backups share.
pub(crate) struct Context {
    pub(crate) setup: Setup,
    pub(crate) runtime: Runtime,
    /// Cancelled when the process begins to stop, and the last changes are to be saved.
    pub(crate) finish: CancellationToken,
    /// Cancelled a moment after `finish`, when the process no longer waits for a last snapshot.
    pub(crate) stop: CancellationToken,
    /// The last moment at which an archiver reported progress. It shows that the archiver does not
    /// hang in a write to the directory.
    pub(crate) last_active: Arc<Mutex<Instant>>,
    /// The last moment at which the newest backup had all changes. The lag is measured from it.
    pub(crate) up_to_date: Arc<Mutex<Instant>>,
}

impl Context {
    pub(crate) fn source(&self) -> &dyn Source {
        &*self.setup.source
    }

    /// Runs a future to its end. Fails if `stop` is cancelled first.
    pub(crate) fn run_until_stopped<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> anyhow::Result<T> {
        let result = self.runtime.block_on(self.stop.run_until_cancelled(future));
        result.with_context(|| self.describe_stop())
    }

    /// Returns `Break` once `stop` is cancelled. Functions that read whole files call this
    /// regularly.
    pub(crate) fn continue_unless_stopped(&self) -> ControlFlow<()> {
        if self.stop.is_cancelled() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Returns the message of the error for work that was given up because the process stops.
    pub(crate) fn describe_stop(&self) -> String {
        format!("the {} stops", self.source().terms().process)
    }
}
