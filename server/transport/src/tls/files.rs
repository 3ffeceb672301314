//! Reads certificates, keys, CAs and revocation lists from files, at the start and whenever TLS
//! reloads them. Its errors name the file, and the PEM blocks that were skipped in it.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, PrivatePkcs1KeyDer,
    PrivatePkcs8KeyDer, PrivateSec1KeyDer, UnixTime,
};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::error::{CertificateRejection, Error, rfc3339};
use super::path::TrustedCertificate;
use super::pem::{self, Content, Skipped};
use super::system;
use super::x509::{parse, validity};

/// CA certificates in two forms, because a chain is verified twice: `anchors` for webpki, the
/// library that rustls uses, and `certificates` for the verification by Go's rules.
#[derive(Debug)]
pub(super) struct CaCertificates {
    pub(super) anchors: Arc<RootCertStore>,
    pub(super) certificates: Vec<TrustedCertificate>,
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    metastore_files::read(path).map_err(|error| Error::open(path, error))
}

/// Creates the error for a file with invalid content.
fn content(path: &Path, reason: impl Into<String>) -> Error {
    Error::Content {
        path: path.to_owned(),
        reason: reason.into(),
    }
}

/// Reads a certificate with its chain, without warnings about skipped blocks.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    read_certificates(path, Content::Chain).map(|(certificates, _)| certificates)
}

/// Reads the certificates of a PEM file, of which there must be at least one. It also returns what
/// the parser has skipped.
fn read_certificates(
    path: &Path,
    kind: Content,
) -> Result<(Vec<CertificateDer<'static>>, Skipped), Error> {
    let bytes = read(path)?;
    let skipped = Skipped::find(&bytes, kind);
    let mut certificates = CertificateDer::pem_slice_iter(&bytes)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| content(path, skipped.explain(pem::describe_error(&error))))?;
    // A file of CAs may also have certificates with another PEM label than `CERTIFICATE`.
    if kind == Content::Cas {
        certificates.extend(pem::relabelled_cas(&bytes));
    }

    if certificates.is_empty() {
        let reason = "tls: failed to find any PEM data in certificate input";
        return Err(content(path, skipped.explain(reason)));
    }
    Ok((certificates, skipped))
}

fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, Error> {
    let bytes = read(path)?;
    let skipped = Skipped::find(&bytes, Content::PrivateKey);
    let key = PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| {
        let reason = match error {
            rustls_pki_types::pem::Error::NoItemsFound => {
                "tls: failed to find any PEM data in key input"
            }
            error => pem::describe_error(&error),
        };
        content(path, skipped.explain(reason))
    })?;
    skipped.warn(path);
    Ok(key)
}

/// Reads a certificate with its chain, and its key.
pub(super) fn read_key_pair(
    cert: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, Error> {
    let (chain, skipped) = read_certificates(cert, Content::Chain)?;
    skipped.warn(cert);

    let private = read_private_key(key)?;
    let private = load_private_key(&private, provider)
        .map_err(|error| content(key, format!("tls: failed to parse private key: {error}")))?;
    let leaf = parse(&chain[0]).map_err(|error| content(cert, error.to_string()))?;
    let public = private.public_key();
    if public.is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
        return Err(content(key, "tls: private key does not match public key"));
    }
    Ok(Arc::new(CertifiedKey::new(chain, private)))
}

/// Loads a private key. As in Go, the format that the PEM header names may be wrong, so the other
/// formats are tried too.
fn load_private_key(
    key: &PrivateKeyDer<'_>,
    provider: &CryptoProvider,
) -> Result<Arc<dyn SigningKey>, rustls::Error> {
    let der = || key.secret_der().to_vec();
    let load = |key: PrivateKeyDer<'static>| provider.key_provider.load_private_key(key);
    load(key.clone_key()).or_else(|error| {
        load(PrivatePkcs8KeyDer::from(der()).into())
            .or_else(|_| load(PrivatePkcs1KeyDer::from(der()).into()))
            .or_else(|_| load(PrivateSec1KeyDer::from(der()).into()))
            .map_err(|_| error)
    })
}

/// Logs a warning if a certificate in the file has expired or is not valid yet.
pub(super) fn log_invalid_dates(path: &Path) {
    let now = UnixTime::now();
    let Ok((certificates, _)) = read_certificates(path, Content::Cas) else {
        return;
    };

    for certificate in &certificates {
        let Ok(parsed) = parse(certificate) else {
            continue;
        };
        let (not_before, not_after) = validity(&parsed);
        let message = if now > not_after {
            "a certificate has expired; connections that depend on it will fail"
        } else if now < not_before {
            "a certificate is not valid yet; connections that depend on it will fail"
        } else {
            continue;
        };
        tracing::warn!(
            path = %path.display(),
            subject = %parsed.subject(),
            not_before = rfc3339(not_before),
            not_after = rfc3339(not_after),
            "{message}"
        );
    }
}

/// Reads the CA certificates in a file, or those of the system if no file is given.
pub(super) fn read_ca_certificates(path: Option<&Path>) -> Result<CaCertificates, Error> {
    let mut anchors = RootCertStore::empty();
    let mut trusted = Vec::new();
    if let Some(path) = path {
        let (certificates, skipped) = read_certificates(path, Content::Cas)?;
        skipped.warn(path);
        for certificate in certificates {
            anchors
                .add(certificate.clone())
                .map_err(|error| content(path, error.to_string()))?;
            let certificate = TrustedCertificate::new(certificate)
                .map_err(|error| content(path, error.to_string()))?;
            trusted.push(certificate);
        }
        return Ok(CaCertificates {
            anchors: Arc::new(anchors),
            certificates: trusted,
        });
    }

    let certificates = system::read_certificates()?;
    if certificates.is_empty() {
        tracing::warn!(
            "the system has no CA certificates; TLS connections that depend on them will fail"
        );
    }
    // As in Go, invalid certificates of the system are ignored.
    anchors.add_parsable_certificates(certificates.iter().cloned());
    trusted.extend(certificates.into_iter().flat_map(TrustedCertificate::new));
    Ok(CaCertificates {
        anchors: Arc::new(anchors),
        certificates: trusted,
    })
}

/// The serial numbers of revoked certificates. As in etcd, the signature and the date of a list are
/// not checked, because the file is on this member's disk.
#[derive(Debug)]
pub(super) struct RevocationList {
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Reads one list in DER, the only format that etcd accepts, or several in PEM.
    pub(super) fn load(path: &Path) -> Result<Self, Error> {
        let bytes = read(path)?;
        let skipped = Skipped::find(&bytes, Content::RevocationLists);
        let mut lists = CertificateRevocationListDer::pem_slice_iter(&bytes)
            .collect::<Result<Vec<_>, _>>()
            .unwrap_or_default();
        if lists.is_empty() {
            lists.push(CertificateRevocationListDer::from(bytes));
        }

        let mut serials = BTreeSet::new();
        for list in &lists {
            let (_, parsed) =
                CertificateRevocationList::from_der(list.as_ref()).map_err(|error| {
                    content(
                        path,
                        skipped.explain(format_args!("x509: malformed crl: {error}")),
                    )
                })?;
            serials.extend(
                parsed
                    .iter_revoked_certificates()
                    .map(|entry| strip_leading_zeros(entry.raw_serial()).to_vec()),
            );
        }

        skipped.warn(path);
        Ok(Self { serials })
    }

    /// Returns an error if the certificate is revoked.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(), CertificateRejection> {
        if self.serials.is_empty() {
            return Ok(());
        }

        let parsed = parse(certificate)?;
        let serial = strip_leading_zeros(parsed.raw_serial());
        if !self.serials.contains(serial) {
            return Ok(());
        }

        let mut text = String::with_capacity(serial.len() * 2);
        for byte in serial {
            // Writing to a string cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        Err(CertificateRejection::Revoked(text))
    }
}

fn strip_leading_zeros(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}
