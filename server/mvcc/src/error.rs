//! The errors of the store. A request for a revision that is not available fails with one of the
//! first two. The others come from the engine, the stored data or the store's threads.

use std::sync::Arc;

/// An error of the store. The `api` crate translates it to etcd's messages and codes.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("required revision has been compacted (compaction revision {compact_revision})")]
    Compacted {
        /// The compaction revision at the time of the request.
        compact_revision: i64,
    },
    /// The requested revision does not exist yet.
    #[error("required revision is a future revision (newest is {revision})")]
    FutureRevision {
        /// The newest committed revision at the time of the request.
        revision: i64,
    },
    /// The engine failed. The error is shared because several callers can wait for the same
    /// operation.
    #[error("engine: {0}")]
    Engine(Arc<metastore_engine::Error>),
    /// The data in the engine is inconsistent.
    #[error("stored data is corrupt: {0}")]
    Corrupt(String),
    #[error("cannot start a thread: {0}")]
    Thread(String),
    /// The writer was dropped, and the store's threads have stopped.
    #[error("store is stopped")]
    Stopped,
}

impl Error {
    /// Returns whether the stored data is corrupt, so that opening it again fails too.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Corrupt(_) => true,
            Self::Engine(error) => error.is_corruption(),
            _ => false,
        }
    }

    /// Returns whether the engine's disk is full. The same call succeeds when disk space is
    /// available again.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Engine(error) if error.is_out_of_space())
    }
}

impl From<metastore_engine::Error> for Error {
    fn from(error: metastore_engine::Error) -> Self {
        Self::Engine(Arc::new(error))
    }
}
