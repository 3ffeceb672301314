//! The errors that end a member, and what each of them proves about the member's data. The module
//! `corruption` derives the exit code from that, and whether a repair may replace the data.

use metastore_data_dir::{self as data_dir, IdentityError};
use metastore_node::{DataState, Failure, StartError};

use super::identity;
use super::lost_data::LostData;
use crate::discovery;

/// Why a member could not start, or has failed. There is deliberately no conversion from
/// `anyhow::Error`, so that each caller has to say whether its error is about the member's data.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Directory(#[from] data_dir::Error),
    #[error(transparent)]
    Identity(#[from] identity::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Failed(#[from] Failure),
    #[error(transparent)]
    Discovery(#[from] discovery::Error),
    #[error(transparent)]
    LostData(LostData),
    /// An import, the wait for a switch, or a repair has failed. The error may wrap an error of the
    /// data directory.
    #[error("{0:#}")]
    Conversion(anyhow::Error),
    /// The cause is not the member's data, but for example a port, a certificate or a flag.
    #[error("{0}")]
    Other(anyhow::Error),
}

impl Error {
    pub(super) fn other(error: impl Into<anyhow::Error>) -> Self {
        Self::Other(error.into())
    }

    /// Returns what the error proves about the member's data, or none if the error is not about
    /// that data.
    pub(super) fn data_state(&self) -> Option<DataState> {
        match self {
            Self::Directory(error) => Some(error.data_state()),
            Self::Identity(identity::Error::File(error)) => Some(error.data_state()),
            // The member has no data, and its `--initial-` flags do not let it found or join a
            // cluster. That need not be the user's mistake, because these flags become out of date
            // when other members join. `Rejected` lets `--auto-repair` wait for an offer from the
            // cluster.
            Self::Identity(identity::Error::Joining(_) | identity::Error::Flags(_)) => {
                Some(DataState::Rejected)
            }
            Self::Start(error) => Some(error.data_state()),
            Self::Failed(failure) => Some(failure.data),
            Self::LostData(_) => Some(DataState::Missing),
            Self::Conversion(error) => data_state_of_conversion(error),
            Self::Discovery(_) | Self::Other(_) => None,
        }
    }

    /// Returns whether the member has no data. Such an error needs no advice about the data,
    /// because its own message says what to do.
    pub(super) fn is_without_data(&self) -> bool {
        matches!(
            self,
            Self::Identity(identity::Error::Joining(_) | identity::Error::Flags(_))
                | Self::LostData(_)
        )
    }
}

fn data_state_of_conversion(error: &anyhow::Error) -> Option<DataState> {
    if let Some(error) = error.downcast_ref::<data_dir::Error>() {
        return Some(error.data_state());
    }
    let error = error.downcast_ref::<IdentityError>()?;
    Some(error.data_state())
}
