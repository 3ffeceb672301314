//! Parses a certificate in DER, and reads its period of validity. The checks of a handshake and the
//! code that loads certificate files share these functions.

use std::time::Duration;

use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::error::CertificateRejection;

/// Parses a certificate. Data after its end is an error.
pub(super) fn parse<'a>(
    certificate: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, CertificateRejection> {
    match X509Certificate::from_der(certificate.as_ref()) {
        Ok(([], parsed)) => Ok(parsed),
        Ok(_) => Err(CertificateRejection::Unreadable("trailing data".to_owned())),
        Err(error) => Err(CertificateRejection::Unreadable(error.to_string())),
    }
}

/// Returns the first and the last second of a certificate's validity.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> (UnixTime, UnixTime) {
    let validity = certificate.validity();
    let time = |seconds: i64| {
        UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    };
    (
        time(validity.not_before.timestamp()),
        time(validity.not_after.timestamp()),
    )
}
