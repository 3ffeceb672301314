//! Verifies the signature with which the other side of a handshake proves that it has the key of
//! its certificate. The verifiers in `verify.rs` call this.
//!
//! rustls usually does that itself, but it does not parse certificates of X.509 version 1, which Go
//! accepts. For such a certificate, the key is read here.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;

use super::x509;

pub(super) fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let verified = rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms);
    match verified {
        Err(error) if is_unsupported_version(&error) => {
            verify_tls12_with_key(message, &public_key(certificate)?, signed, algorithms)
        }
        verified => verified,
    }
}

pub(super) fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let verified = rustls::crypto::verify_tls13_signature(message, certificate, signed, algorithms);
    match verified {
        Err(error) if is_unsupported_version(&error) => {
            let key = public_key(certificate)?;
            rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
        }
        verified => verified,
    }
}

/// Returns whether webpki, the library with which rustls parses certificates, rejects one only
/// because it is not of version 3.
fn is_unsupported_version(error: &Error) -> bool {
    webpki_error(error) == Some(&webpki::Error::UnsupportedCertVersion)
}

/// Returns webpki's error if rustls has no name of its own for it.
pub(super) fn webpki_error(error: &Error) -> Option<&webpki::Error> {
    match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
        _ => None,
    }
}

fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let key = x509::parse(certificate)?.public_key().raw.to_vec();
    Ok(SubjectPublicKeyInfoDer::from(key))
}

/// Verifies a signature of TLS 1.2 with a public key. In that version a signature scheme does not
/// determine the curve of the key, so all algorithms of the scheme are tried.
fn verify_tls12_with_key(
    message: &[u8],
    key: &SubjectPublicKeyInfoDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let key = RawPublicKeyEntity::try_from(key).map_err(|_| CertificateError::BadEncoding)?;
    let (_, candidates) = algorithms
        .mapping
        .iter()
        .find(|(scheme, _)| *scheme == signed.scheme)
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;

    let is_valid = candidates.iter().any(|algorithm| {
        key.verify_signature(*algorithm, message, signed.signature())
            .is_ok()
    });
    if is_valid {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}
