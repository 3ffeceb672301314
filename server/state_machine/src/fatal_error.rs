//! The errors that stop a member while it applies the log. Applying a command ends either with such
//! a [`FatalError`], or with an [`Error`] that only rejects the command; [`ApplyError`] tells the
//! two apart.

use metastore_mvcc as mvcc;

use crate::Error;

/// An error of this member, not of a command. The member must stop immediately, because its state
/// would otherwise differ from that of the others. No entry is applied after such an error.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FatalError {
    #[error(transparent)]
    Store(mvcc::Error),
    /// A newer version wrote the entry.
    #[error("log entry {index} has format {found}, this version knows up to {known}")]
    UnsupportedFormat { index: u64, found: u32, known: u32 },
    /// A newer version proposed a command that this version does not support.
    #[error("log entry {index} has a command that this version does not support")]
    UnknownCommand { index: u64 },
    /// A row of the keyspace `System` has an invalid value.
    #[error("stored row {row} is damaged")]
    Corrupt {
        /// The name of the row, with escaped non-printable bytes.
        row: String,
    },
    /// The store belongs to another cluster.
    #[error("store belongs to cluster {found:x}, not to {expected:x}")]
    ClusterIdMismatch { found: u64, expected: u64 },
}

impl FatalError {
    /// Returns whether the stored data is corrupt, so that a restart does not help. Data of a newer
    /// version is not corrupt.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Store(error) => error.is_corruption(),
            Self::Corrupt { .. } | Self::ClusterIdMismatch { .. } => true,
            Self::UnsupportedFormat { .. } | Self::UnknownCommand { .. } => false,
        }
    }
}

impl From<mvcc::Error> for FatalError {
    fn from(error: mvcc::Error) -> Self {
        Self::Store(error)
    }
}

/// The reason why a command has no response.
#[derive(Debug)]
pub(crate) enum ApplyError {
    /// The command was rejected and has changed nothing.
    Rejected(Error),
    /// The member must stop.
    Fatal(FatalError),
}

impl From<Error> for ApplyError {
    fn from(error: Error) -> Self {
        Self::Rejected(error)
    }
}

impl From<mvcc::Error> for ApplyError {
    fn from(error: mvcc::Error) -> Self {
        match error {
            mvcc::Error::Compacted { .. } => Self::Rejected(Error::Compacted),
            mvcc::Error::FutureRevision { .. } => Self::Rejected(Error::FutureRevision),
            other => Self::Fatal(FatalError::Store(other)),
        }
    }
}
