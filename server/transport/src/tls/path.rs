//! Searches for a path of certificates from a client or server to a trusted CA, by Go's rules
//! (`crypto/x509/verify.go`). These rules decide whose certificate etcd accepts, and they differ
//! from those of webpki, the library that rustls uses. `verify.rs` applies both during a handshake.
//!
//! Guarantees: a certificate is accepted only if it is itself trusted, or if valid signatures of
//! CAs lead from it to a trusted certificate, and if each certificate of this path is valid at the
//! time and for the usage. Host names and revocations are checked elsewhere.

use rustls::CertificateError;
use rustls_pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity, anchor_from_trusted_cert};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, ExtendedKeyUsage};
use x509_parser::oid_registry::{OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_SUBJECT_ALT_NAME};
use x509_parser::x509::X509Version;

use super::error::CertificateRejection;
use super::{extensions, x509};

/// The limit of signature checks for one certificate, as in Go (`maxChainSignatureChecks`).
const MAX_SIGNATURE_CHECKS: usize = 100;

/// The role of a certificate's owner in the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    Client,
    Server,
}

/// A trusted certificate with its encoded subject, by which issuers are found.
#[derive(Clone, Debug)]
pub(super) struct TrustedCertificate {
    subject: Vec<u8>,
    certificate: CertificateDer<'static>,
}

impl TrustedCertificate {
    /// Parses the subject of a certificate.
    ///
    /// # Errors
    /// Fails if the certificate cannot be parsed.
    pub(super) fn new(certificate: CertificateDer<'static>) -> Result<Self, CertificateRejection> {
        let subject = x509::parse(&certificate)?.subject().as_raw().to_vec();
        Ok(Self {
            subject,
            certificate,
        })
    }
}

/// The circumstances of a verification.
#[derive(Clone, Copy)]
pub(super) struct PathRules<'a> {
    pub(super) trusted: &'a [TrustedCertificate],
    pub(super) usage: Usage,
    pub(super) now: UnixTime,
    pub(super) algorithms: &'a [&'static dyn SignatureVerificationAlgorithm],
}

/// A certificate, followed by its issuer, that one's issuer, and so on.
type Path<'c> = Vec<&'c X509Certificate<'c>>;

/// The check at which a candidate for an issuer has failed.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Stage {
    /// The candidate has not signed the certificate, or may not sign.
    Signature,
    /// The candidate has signed the certificate, but is itself invalid.
    Issuer,
    /// The candidate completes a path that is invalid as a whole.
    Path,
}

/// What the search for a path has done so far.
#[derive(Default)]
struct PathSearch {
    signature_checks: usize,
    /// Why a candidate was rejected. As in Go, the reason of the candidate that has passed the most
    /// checks is reported.
    rejection: Option<(Stage, CertificateError)>,
}

impl PathSearch {
    fn reject(&mut self, stage: Stage, reason: CertificateError) {
        let current = self.rejection.as_ref();
        if current.is_none_or(|(current, _)| *current < stage) {
            self.rejection = Some((stage, reason));
        }
    }
}

impl PathRules<'_> {
    /// Returns whether the certificate itself is trusted.
    pub(super) fn trusts(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted
            .iter()
            .any(|trusted| trusted.certificate == *certificate)
    }

    /// Returns an error unless a path leads from the certificate to a trusted one.
    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        let leaf = x509::parse(end_entity)?;
        let intermediates = intermediates
            .iter()
            .map(|certificate| x509::parse(certificate))
            .collect::<Result<Vec<_>, _>>()?;

        extensions::check(&leaf)?;
        self.check_validity(&leaf)?;
        if self.trusts(end_entity) {
            return self.check_usage(&[&leaf]);
        }

        // Parse only those trusted certificates that may have issued one of the presented ones.
        let is_issuer = |trusted: &&TrustedCertificate| {
            std::iter::once(&leaf)
                .chain(&intermediates)
                .any(|issued| issued.issuer().as_raw() == trusted.subject)
        };
        let roots = self
            .trusted
            .iter()
            .filter(is_issuer)
            .map(|trusted| x509::parse(&trusted.certificate))
            .collect::<Result<Vec<_>, _>>()?;

        let mut search = PathSearch::default();
        if self.find_path(&mut vec![&leaf], &intermediates, &roots, &mut search) {
            return Ok(());
        }
        Err(search
            .rejection
            .map_or(CertificateError::UnknownIssuer, |(_, reason)| reason))
    }

    /// Returns whether `path` can be continued to a trusted certificate. This is a depth-first
    /// search, which tries the trusted `roots` before the `intermediates`.
    fn find_path<'c>(
        &self,
        path: &mut Path<'c>,
        intermediates: &'c [X509Certificate<'c>],
        roots: &'c [X509Certificate<'c>],
        search: &mut PathSearch,
    ) -> bool {
        let candidates = roots
            .iter()
            .map(|root| (root, true))
            .chain(intermediates.iter().map(|issuer| (issuer, false)));

        for (issuer, is_trusted) in candidates {
            let is_issuer = path
                .last()
                .is_some_and(|issued| issued.issuer().as_raw() == issuer.subject().as_raw());
            if !is_issuer || is_in_path(issuer, path) {
                continue;
            }

            search.signature_checks += 1;
            if search.signature_checks > MAX_SIGNATURE_CHECKS {
                return false;
            }

            if let Err(reason) = self.check_signature(issuer, path) {
                let reason = CertificateRejection::Issuer {
                    name: issuer.subject().to_string(),
                    reason: Box::new(reason),
                };
                search.reject(Stage::Signature, reason.into());
                continue;
            }
            if let Err(reason) = self.check_issuer(issuer, is_trusted, path.len()) {
                search.reject(Stage::Issuer, reason);
                continue;
            }

            path.push(issuer);
            if is_trusted {
                match self.check_path(path) {
                    Ok(()) => return true,
                    Err(reason) => search.reject(Stage::Path, reason),
                }
            } else if self.find_path(path, intermediates, roots, search) {
                return true;
            }
            path.pop();
        }
        false
    }

    /// Checks whether `issuer` has signed the last certificate of `path`, and is allowed to.
    fn check_signature(
        &self,
        issuer: &X509Certificate<'_>,
        path: &[&X509Certificate<'_>],
    ) -> Result<(), CertificateError> {
        let is_ca = match basic_constraints(issuer)? {
            Some(constraints) => constraints.ca,
            // Versions before 3 have no extension that marks a CA.
            None => issuer.version() != X509Version::V3,
        };
        let may_sign = issuer
            .key_usage()
            .map_err(CertificateRejection::from)?
            .is_none_or(|usage| usage.value.key_cert_sign());
        if !is_ca || !may_sign {
            return Err(CertificateRejection::CannotSign.into());
        }

        match path.last() {
            Some(issued) if self.has_signed(issuer, issued) => Ok(()),
            _ => Err(CertificateError::BadSignature),
        }
    }

    /// Checks whether `issuer` is a valid CA above a path that already has `issued` certificates.
    /// All but the first of those are intermediate CAs.
    fn check_issuer(
        &self,
        issuer: &X509Certificate<'_>,
        is_trusted: bool,
        issued: usize,
    ) -> Result<(), CertificateError> {
        extensions::check(issuer)?;
        self.check_validity(issuer)?;

        let constraints = basic_constraints(issuer)?;
        // As in Go, only a trusted certificate can lack the basic constraints of a CA.
        if constraints.is_none() && !is_trusted {
            return Err(CertificateRejection::NoCa.into());
        }

        let max_intermediates = constraints.and_then(|constraints| constraints.path_len_constraint);
        if max_intermediates.is_some_and(|max| issued - 1 > max as usize) {
            return Err(CertificateRejection::PathTooLong.into());
        }
        Ok(())
    }

    /// Returns whether the signature of `issued` was made with the key of `issuer`.
    fn has_signed(&self, issuer: &X509Certificate<'_>, issued: &X509Certificate<'_>) -> bool {
        let key = SubjectPublicKeyInfoDer::from(issuer.public_key().raw);
        let Ok(key) = RawPublicKeyEntity::try_from(&key) else {
            return false;
        };
        let Some(algorithm) = signature_algorithm(issued) else {
            return false;
        };

        issued.signature_algorithm == issued.tbs_certificate.signature
            && self
                .algorithms
                .iter()
                .filter(|candidate| candidate.signature_alg_id().as_ref() == algorithm)
                .any(|candidate| {
                    let signature = &issued.signature_value.data;
                    key.verify_signature(*candidate, issued.tbs_certificate.as_ref(), signature)
                        .is_ok()
                })
    }

    /// Checks the whole path from the certificate to the trusted one.
    fn check_path(&self, path: &[&X509Certificate<'_>]) -> Result<(), CertificateError> {
        self.check_usage(path)?;
        extensions::check_policies(path)?;
        self.check_names(path)
    }

    /// Lets webpki check the name constraints of exactly this path. webpki's own verification may
    /// have accepted the certificate because of another path, which Go's rules reject.
    fn check_names(&self, path: &[&X509Certificate<'_>]) -> Result<(), CertificateError> {
        let [leaf, issuers @ ..] = path else {
            return Ok(());
        };
        let is_constrained = |issuer: &&X509Certificate<'_>| {
            extensions::value(issuer, &OID_X509_EXT_NAME_CONSTRAINTS).is_some()
        };
        if !issuers.iter().any(is_constrained) {
            return Ok(());
        }

        match self.verify_with_webpki(leaf, issuers) {
            Ok(()) => Ok(()),
            Err(webpki::Error::NameConstraintViolation) => {
                Err(CertificateRejection::ForbiddenName.into())
            }
            Err(_) => Err(CertificateRejection::NameConstraints.into()),
        }
    }

    fn verify_with_webpki(
        &self,
        leaf: &X509Certificate<'_>,
        issuers: &[&X509Certificate<'_>],
    ) -> Result<(), webpki::Error> {
        let leaf = CertificateDer::from(leaf.as_raw());
        let mut issuers: Vec<_> = issuers
            .iter()
            .map(|issuer| CertificateDer::from(issuer.as_raw()))
            .collect();
        let root = issuers.pop().ok_or(webpki::Error::UnknownIssuer)?;
        let anchors = [anchor_from_trusted_cert(&root)?];

        let usage = match self.usage {
            Usage::Client => KeyUsage::client_auth(),
            Usage::Server => KeyUsage::server_auth(),
        };
        let leaf = EndEntityCert::try_from(&leaf)?;
        leaf.verify_for_usage(
            self.algorithms,
            &anchors,
            &issuers,
            self.now,
            usage,
            None,
            None,
        )?;
        Ok(())
    }

    fn check_validity(&self, certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
        let (not_before, not_after) = x509::validity(certificate);
        let time = self.now;
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        }
        if time > not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        }
        Ok(())
    }

    /// Checks that each certificate of the path allows the usage. As in Go, a CA that lists usages
    /// can only issue certificates for these.
    fn check_usage(&self, path: &[&X509Certificate<'_>]) -> Result<(), CertificateError> {
        for certificate in path {
            let usages = certificate
                .extended_key_usage()
                .map_err(CertificateRejection::from)?;
            if usages.is_some_and(|usages| !self.allows(usages.value)) {
                return Err(CertificateError::InvalidPurpose);
            }
        }
        Ok(())
    }

    fn allows(&self, usages: &ExtendedKeyUsage<'_>) -> bool {
        usages.any
            || match self.usage {
                Usage::Client => usages.client_auth,
                Usage::Server => usages.server_auth,
            }
    }
}

fn basic_constraints<'c>(
    certificate: &'c X509Certificate<'_>,
) -> Result<Option<&'c BasicConstraints>, CertificateRejection> {
    let extension = certificate.basic_constraints()?;
    Ok(extension.map(|extension| extension.value))
}

/// Returns whether the path has a certificate with the same names and key, so that it would form a
/// cycle.
fn is_in_path(candidate: &X509Certificate<'_>, path: &[&X509Certificate<'_>]) -> bool {
    let names = extensions::value(candidate, &OID_X509_EXT_SUBJECT_ALT_NAME);
    path.iter().any(|certificate| {
        certificate.subject().as_raw() == candidate.subject().as_raw()
            && certificate.public_key().raw == candidate.public_key().raw
            && extensions::value(certificate, &OID_X509_EXT_SUBJECT_ALT_NAME) == names
    })
}

/// Returns the encoded algorithm of a certificate's signature, without its tag and length.
fn signature_algorithm<'c>(certificate: &X509Certificate<'c>) -> Option<&'c [u8]> {
    let (_, sequence) = Any::from_der(certificate.as_raw()).ok()?;
    let (after_content, _) = Any::from_der(sequence.data).ok()?;
    let (_, algorithm) = Any::from_der(after_content).ok()?;
    Some(algorithm.data)
}
