//! What all TLS handshakes share, whichever side this process is on: their timeout, and the text
//! with which a failed one is reported. The texts are those of Go and etcd.

use std::io;
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};

use super::alert;
use super::error::{CertificateRejection, certificate_text};
use crate::go_errors;

/// Timeout for a handshake, as in etcd (`tlsHandshakeTimeout`).
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the log message for a failed handshake, as in Go: `remote error` if the other side has
/// rejected the connection, and otherwise this side's reason.
///
/// The caller must call this directly after the handshake. The reason for a rejected certificate is
/// kept in a thread-local variable (see `alert.rs`), which the next handshake on this thread
/// replaces.
pub fn handshake_text(error: &io::Error) -> String {
    let inner = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match inner {
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("remote error: tls: {}", alert_text(*alert))
        }
        Some(rustls::Error::NoCertificatesPresented) => {
            "tls: client didn't provide a certificate".to_owned()
        }
        Some(rustls::Error::InvalidCertificate(error)) => {
            rejection_text(&alert::take_reason(error))
        }
        Some(error) => error.to_string(),
        None => go_errors::os_error(error),
    }
}

fn rejection_text(reason: &CertificateError) -> String {
    match reason {
        // etcd checks names and revocations itself, and returns its own messages.
        CertificateError::Other(other)
            if matches!(
                other.0.downcast_ref(),
                Some(CertificateRejection::NotAllowed | CertificateRejection::Revoked(_))
            ) =>
        {
            other.0.to_string()
        }
        reason => format!(
            "tls: failed to verify certificate: {}",
            certificate_text(reason)
        ),
    }
}

/// Replaces the text of an error of TLS by that of [`handshake_text`].
pub fn with_handshake_text(error: io::Error) -> io::Error {
    if error
        .get_ref()
        .is_some_and(|inner| inner.is::<rustls::Error>())
    {
        io::Error::new(error.kind(), handshake_text(&error))
    } else {
        error
    }
}

/// Returns Go's name of an alert.
fn alert_text(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        other => return format!("{other:?}"),
    };
    text.to_owned()
}
