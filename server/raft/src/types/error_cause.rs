//! Detects whether raft has stopped because a file of this member is corrupt. That decides whether
//! the member's data may be replaced.
//!
//! openraft does not keep the original error, but only an [`ErrorCause`] made from it. So the error
//! is classified when that cause is made.

use std::error::Error;
use std::{fmt, io};

use metastore_state_machine::FatalError;
use metastore_wal as wal;
use openraft::errors::{ErrorSource, Fatal};

use crate::error::{DataState, Failure};
use crate::types::TypeConfig;

/// The part of an error that openraft keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorCause(Box<Failure>);

impl fmt::Display for ErrorCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.reason)
    }
}

impl Error for ErrorCause {}

impl ErrorSource for ErrorCause {
    fn from_error<E: Error + 'static>(error: &E) -> Self {
        Self(Box::new(Failure {
            reason: error.to_string(),
            data: DataState::of_storage_error(is_corruption(error)),
        }))
    }

    fn from_string(text: impl ToString) -> Self {
        Self(Box::new(Failure {
            reason: text.to_string(),
            data: DataState::MayBeOnlyCopy,
        }))
    }
}

/// Returns whether an I/O error was caused by corruption. The log, the store and the state machine
/// wrap their errors in I/O errors.
pub(crate) fn is_corruption(error: &(dyn Error + 'static)) -> bool {
    let outer = error.downcast_ref::<io::Error>();
    let Some(inner) = outer.and_then(|error| error.get_ref()) else {
        return false;
    };
    if let Some(error) = inner.downcast_ref::<wal::Error>() {
        error.is_corruption()
    } else if let Some(error) = inner.downcast_ref::<metastore_mvcc::Error>() {
        error.is_corruption()
    } else {
        inner
            .downcast_ref::<FatalError>()
            .is_some_and(FatalError::is_corruption)
    }
}

impl From<&Fatal<TypeConfig>> for Failure {
    fn from(fatal: &Fatal<TypeConfig>) -> Self {
        let cause = fatal
            .source()
            .and_then(|cause| cause.downcast_ref::<ErrorCause>());
        Self {
            reason: fatal.to_string(),
            data: cause.map_or(DataState::MayBeOnlyCopy, |cause| cause.0.data),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use openraft::StorageError;

    use super::*;

    fn failure(error: io::Error) -> Failure {
        let cause = ErrorCause::from_error(&error);
        let error = StorageError::<TypeConfig>::read_logs(cause);
        Failure::from(&Fatal::StorageError(error))
    }

    #[test]
    fn a_corrupt_log_is_distinguished_from_a_disk_error() {
        let corrupt = wal::Error::Corrupt {
            file: PathBuf::from("log/1.wal"),
            offset: 512,
            what: "not a record".into(),
        };
        let corrupt = failure(corrupt.into());
        assert_eq!(corrupt.data, DataState::Corrupt, "{corrupt}");
        assert!(corrupt.to_string().contains("log/1.wal"), "{corrupt}");
        let unreadable = wal::Error::Io {
            what: "read",
            path: PathBuf::from("log/1.wal"),
            source: io::Error::from(io::ErrorKind::PermissionDenied).into(),
        };
        assert_eq!(failure(unreadable.into()).data, DataState::MayBeOnlyCopy);
        assert_eq!(
            failure(io::ErrorKind::StorageFull.into()).data,
            DataState::MayBeOnlyCopy
        );
    }

    #[test]
    fn a_corrupt_state_is_distinguished_from_a_newer_format() {
        let row = "members".to_owned();
        assert_eq!(
            failure(io::Error::other(FatalError::Corrupt { row })).data,
            DataState::Corrupt
        );
        let newer = FatalError::UnknownCommand { index: 7 };
        assert_eq!(
            failure(io::Error::other(newer)).data,
            DataState::MayBeOnlyCopy
        );
    }
}
