//! The options of the backups, and what their thread gets from the process.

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
    pub member: Location,
}

/// The options of the backups of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOptions {
    pub directory: PathBuf,
    pub limits: Limits,
    /// The engine into which each finished backup is restored, if they are verified.
    pub verification_engine: Option<Kind>,
}

/// What is copied, and where to.
pub(crate) struct Setup {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) directory: PathBuf,
    pub(crate) limits: Limits,
    /// The files of the store, if it runs in this process.
    pub(crate) member: Option<Location>,
    pub(crate) verifier: Option<Verifier>,
}

pub(crate) struct Context {
    pub(crate) setup: Setup,
    pub(crate) runtime: Runtime,
    /// Cancelled when the process begins to stop, and the last changes are to be saved.
    pub(crate) finish: CancellationToken,
    /// Cancelled a moment later, when the process waits for no snapshot any more.
    pub(crate) stop: CancellationToken,
    /// When an archiver last showed that it does not hang in the directory.
    pub(crate) last_active: Arc<Mutex<Instant>>,
    /// When the newest backup last had all changes.
    pub(crate) up_to_date: Arc<Mutex<Instant>>,
}

impl Context {
    pub(crate) fn source(&self) -> &dyn Source {
        &*self.setup.source
    }

    /// Runs a future, unless the process stops first.
    pub(crate) fn run_until_stopped<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> anyhow::Result<T> {
        let result = self.runtime.block_on(self.stop.run_until_cancelled(future));
        result.with_context(|| self.describe_stop())
    }

    pub(crate) fn describe_stop(&self) -> String {
        format!("the {} stops", self.source().terms().process)
    }
}
