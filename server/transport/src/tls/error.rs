//! The errors of the TLS setup, the reasons to reject a certificate, and the texts with which
//! failed handshakes are logged. Where etcd or Go has a message for the same case, the text is the
//! same.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, OtherError};
use x509_parser::error::X509Error;

use super::alert;
use super::files::rfc3339;
use crate::go_errors;

/// Why TLS cannot be set up with the given flags and files.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("KeyFile and CertFile must both be present[key: {key}, cert: {cert}]")]
    IncompleteKeyPair {
        /// `--key-file`.
        key: String,
        /// `--cert-file`.
        cert: String,
    },
    #[error(
        "ClientKeyFile and ClientCertFile must both be present or both absent: key: {key}, cert: {cert}]"
    )]
    IncompleteClientKeyPair {
        /// `--client-key-file`.
        key: String,
        /// `--client-cert-file`.
        cert: String,
    },
    /// Allowed common names and allowed host names are both set. As in etcd, they cannot be
    /// combined.
    #[error(
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns={cns:?}, hostnames={hostnames:?})"
    )]
    ConflictingNameRules {
        cns: Vec<String>,
        hostnames: Vec<String>,
    },
    #[error("{}", go_errors::path_error(.operation, .path, .error))]
    File {
        /// The operation that has failed: `open`, `write` or `mkdir`.
        operation: &'static str,
        path: PathBuf,
        error: io::Error,
    },
    #[error("{}: {reason}", .path.display())]
    Content { path: PathBuf, reason: String },
    #[error("cert has non empty Common Name ({name}): {}", .path.display())]
    CommonName { name: String, path: PathBuf },
    /// The versions and suites cannot be combined.
    #[error("{0}")]
    Rustls(#[from] rustls::Error),
    /// The CAs cannot be used.
    #[error("{0}")]
    Verifier(#[from] rustls::client::VerifierBuilderError),
    #[error("none of the cipher suites {0:?} is supported with these versions of TLS")]
    NoCipherSuite(Vec<String>),
    #[error("cannot generate a certificate: {0}")]
    SelfSigned(#[from] rcgen::Error),
}

/// Why a certificate is rejected, if rustls has no name for it.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(super) enum CertificateRejection {
    #[error("client certificate authentication failed")]
    NotAllowed,
    #[error("transport: certificate serial {0} revoked")]
    Revoked(String),
    #[error("x509: {0}")]
    Hostname(String),
    #[error("certificate cannot be read: {0}")]
    Unreadable(String),
    #[error("x509: invalid signature: parent certificate cannot sign this kind of certificate")]
    CannotSign,
    #[error("x509: certificate is not authorized to sign other certificates")]
    NoCa,
    #[error("x509: too many intermediates for path length constraint")]
    PathTooLong,
    #[error("name constraints are not supported for a certificate of this form")]
    NameConstraints,
    #[error("x509: a root or intermediate certificate is not authorized to sign for this name")]
    ForbiddenName,
    #[error("a CA requires certificate policies, which are not supported")]
    Policies,
    /// A CA with the right name was found, but its signature or its right to sign is invalid. The
    /// text is Go's, but with the whole name of that CA.
    #[error(
        "x509: certificate signed by unknown authority (possibly because of \"{}\" while trying to verify candidate \
         authority certificate {name:?})",
        certificate_text(.reason)
    )]
    Issuer {
        name: String,
        reason: Box<CertificateError>,
    },
}

impl From<CertificateRejection> for CertificateError {
    fn from(rejection: CertificateRejection) -> Self {
        Self::Other(OtherError(Arc::new(rejection)))
    }
}

impl From<CertificateRejection> for rustls::Error {
    fn from(rejection: CertificateRejection) -> Self {
        Self::InvalidCertificate(rejection.into())
    }
}

impl From<X509Error> for CertificateRejection {
    fn from(error: X509Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// Returns the log message for a failed handshake, as in Go: `remote error` if the other side has
/// rejected the connection, and otherwise this side's reason.
///
/// The caller must call this directly after the handshake. The reason is kept in a thread-local
/// variable, which the next handshake on this thread replaces.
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

/// Returns Go's message for a rejected certificate if there is one.
pub(super) fn certificate_text(error: &CertificateError) -> String {
    let expired = "x509: certificate has expired or is not yet valid: current time";
    match error {
        CertificateError::UnknownIssuer => {
            "x509: certificate signed by unknown authority".to_owned()
        }
        CertificateError::ExpiredContext { time, not_after } => {
            format!(
                "{expired} {} is after {}",
                rfc3339(*time),
                rfc3339(*not_after)
            )
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            format!(
                "{expired} {} is before {}",
                rfc3339(*time),
                rfc3339(*not_before)
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "x509: certificate specifies an incompatible key usage".to_owned()
        }
        CertificateError::BadSignature => "x509: invalid signature".to_owned(),
        CertificateError::UnhandledCriticalExtension => {
            "x509: unhandled critical extension".to_owned()
        }
        CertificateError::Other(other) => other.0.to_string(),
        error => format!("x509: {error}"),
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
