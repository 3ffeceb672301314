//! Makes rustls send the same TLS alert as Go (`crypto/tls`) when a certificate is rejected,
//! without losing the reason for the log.
//!
//! rustls derives the alert from the error that a verifier returns, and the errors that result in
//! Go's alerts cannot contain a reason. So the verifier returns such an error, and the reason stays
//! in a thread-local variable until the handshake's error is logged. Both happen on one thread
//! without a pause, because tokio-rustls returns the error from the call in which the verifier ran.

use std::cell::Cell;

use rustls::{CertificateError, Error};

use super::error::CertificateRejection;
use super::path::Usage;

struct Rejection {
    /// The error that the verifier has returned to rustls.
    returned: CertificateError,
    /// The real reason for the rejection.
    reason: CertificateError,
}

thread_local! {
    static LAST_REJECTION: Cell<Option<Rejection>> = const { Cell::new(None) };
}

/// Replaces a verifier's error by one for which rustls sends Go's alert, and stores the real reason
/// for `take_reason`. `usage` says whether the rejected certificate is a client's or a server's.
pub(super) fn with_alert(error: Error, usage: Usage) -> Error {
    let Error::InvalidCertificate(reason) = error else {
        return error;
    };
    let returned = error_with_alert(&reason, usage);
    LAST_REJECTION.set(Some(Rejection {
        returned: returned.clone(),
        reason,
    }));
    returned.into()
}

/// Returns the real reason for the last rejection on this thread, if its verifier has returned
/// `error`. Otherwise, and at a second call, it returns `error` itself.
pub(super) fn take_reason(error: &CertificateError) -> CertificateError {
    match LAST_REJECTION.take() {
        Some(last) if last.returned == *error => last.reason,
        _ => error.clone(),
    }
}

/// Returns the error for which rustls sends the alert that Go sends for `reason`.
fn error_with_alert(reason: &CertificateError, usage: Usage) -> CertificateError {
    // For this error, rustls sends the alert `bad_certificate`.
    let bad_certificate = CertificateError::BadEncoding;
    if usage == Usage::Server {
        // Go's client sends the same alert for every reason for which it rejects a server.
        return bad_certificate;
    }

    // A CA with the right name but an invalid signature counts as unknown. An unknown CA and an
    // invalid time have alerts of their own.
    match reason {
        CertificateError::Other(other)
            if matches!(
                other.0.downcast_ref(),
                Some(CertificateRejection::Issuer { .. })
            ) =>
        {
            CertificateError::UnknownIssuer
        }
        CertificateError::UnknownIssuer
        | CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => reason.clone(),
        _ => bad_certificate,
    }
}
