//! The errors of the TLS setup, and the reasons to reject a certificate. Where etcd or Go has a
//! message for the same case, the text is the same.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use rustls_pki_types::UnixTime;
use x509_parser::error::X509Error;
use x509_parser::prelude::ASN1Time;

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

impl Error {
    /// Creates the error for a file or directory that cannot be read.
    pub(super) fn open(path: &Path, error: io::Error) -> Self {
        Self::File {
            operation: "open",
            path: path.to_owned(),
            error,
        }
    }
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

/// Formats a time as Go does, for example `2026-01-02T03:04:05Z`.
pub(super) fn rfc3339(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    let Ok(time) = ASN1Time::from_timestamp(seconds) else {
        return format!("{seconds} seconds since the Unix epoch");
    };
    let time = time.to_datetime();
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z",
        time.year(),
        u8::from(time.month()),
        time.day(),
        time.hour(),
        time.minute(),
        time.second()
    )
}
