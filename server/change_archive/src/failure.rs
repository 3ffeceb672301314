//! Tells the failures of the store that is copied from those of the files that are written. The
//! archiver and the automatic backups retry after both kinds, but log and count them differently.

use std::fmt;

/// Where a failure lies. The code that fails adds it to its `anyhow` error as context.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailedSide {
    Source,
    Files,
}

impl fmt::Display for FailedSide {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Source => "read from the store",
            Self::Files => "write a file",
        })
    }
}

/// An error after which the work is tried again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub side: FailedSide,
    pub message: String,
}

impl Failure {
    /// `default` is the side of an error that has none as its context.
    pub fn new(error: &anyhow::Error, default: FailedSide) -> Self {
        Self {
            side: error.downcast_ref().copied().unwrap_or(default),
            message: metastore_transport::remote::explain(error),
        }
    }
}
