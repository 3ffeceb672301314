//! The errors of the proxy's requests to the members.
//!
//! The connections to the members create a status for a request that got no response. The services
//! decide by a status whether to try again, and otherwise pass it on to their client.

use std::error::Error;

use tonic::{Code, Status};

/// Returns whether another member would respond with the same code, so that a retry is useless.
pub(crate) fn is_permanent(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::Unimplemented
            | Code::FailedPrecondition
            | Code::OutOfRange
    )
}

pub(crate) fn no_response() -> Status {
    Status::unavailable("the member does not respond")
}

/// Returns the status for a request that has failed without a response. Its text has all causes of
/// the error.
pub(crate) fn status_of(error: &(dyn Error + 'static)) -> Status {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| (*error).source()) {
        text = format!("{text}: {cause}");
    }
    Status::new(Code::Unavailable, text)
}

/// Returns only the code and the text of a member's status, so that the metadata of the member's
/// response is not passed on to the client.
pub(crate) fn plain(status: Status) -> Status {
    Status::new(status.code(), status.message())
}
