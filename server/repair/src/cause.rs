//! Tells which errors new files can cure.

use metastore_data_dir::{Error as DirectoryError, IdentityError};
use metastore_node::{Failure, StartError};
use metastore_raft::StartError as RaftError;

/// Why a member that may need a repair has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its files are damaged, rolled back or gone.
    Files,
    /// The cluster does not accept its id or its flags. It needs a repair only if the cluster still lists its peer URLs.
    Rejected,
}

impl Cause {
    /// Returns none for a full or failing disk, missing permissions, a newer format, another history, and all other errors.
    pub fn of(error: &anyhow::Error) -> Option<Self> {
        let is_lost = if let Some(error) = error.downcast_ref::<StartError>() {
            match error {
                StartError::Raft(RaftError::Removed(_)) => return Some(Self::Rejected),
                StartError::Raft(RaftError::AlreadyBootstrapped(_) | RaftError::LogMissing(_)) => {
                    true
                }
                error => error.is_corruption(),
            }
        } else if let Some(error) = error.downcast_ref::<DirectoryError>() {
            error.is_corruption() || matches!(error, DirectoryError::LogMissing(_))
        } else if let Some(error) = error.downcast_ref::<IdentityError>() {
            error.is_corruption()
        } else {
            error.downcast_ref::<Failure>()?.is_corruption
        };
        is_lost.then_some(Self::Files)
    }
}
