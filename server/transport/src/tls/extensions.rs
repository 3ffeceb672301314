//! Checks the X.509 extensions of a certificate by Go's rules. `path.rs` calls this for the
//! certificates from which it builds a path to a trusted CA.

use rustls::CertificateError;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, NameConstraints, ParsedExtension};
use x509_parser::oid_registry::Oid;
use x509_parser::x509::X509Version;

use super::error::CertificateRejection;

/// Returns the encoded value of an extension.
pub(super) fn value<'c>(certificate: &X509Certificate<'c>, oid: &Oid<'_>) -> Option<&'c [u8]> {
    let extension = certificate
        .extensions()
        .iter()
        .find(|extension| extension.oid == *oid)?;
    Some(extension.value)
}

/// Rejects a certificate with critical extensions that Go does not know, and one that has
/// extensions although its version is before 3.
pub(super) fn check(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    if certificate.version() != X509Version::V3 && !certificate.extensions().is_empty() {
        return Err(CertificateError::BadEncoding);
    }

    for extension in certificate.extensions() {
        // As in Go, alternative names count as known if at least one is of a known kind. Name
        // constraints must all be of known kinds, because none may be ignored.
        let is_known = match extension.parsed_extension() {
            ParsedExtension::SubjectAlternativeName(names) => {
                names.general_names.iter().any(is_known_name)
            }
            ParsedExtension::NameConstraints(constraints) => has_known_names(constraints),
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::InhibitAnyPolicy(_)
            | ParsedExtension::CRLDistributionPoints(_) => true,
            _ => false,
        };
        if extension.critical && !is_known {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
    }
    Ok(())
}

/// Rejects a path in which a certificate below the trusted CA requires certificate policies,
/// because MetaStore does not check policies. `path` ends with the trusted CA.
pub(super) fn check_policies(path: &[&X509Certificate<'_>]) -> Result<(), CertificateError> {
    for certificate in path.iter().rev().skip(1) {
        let constraints = certificate
            .policy_constraints()
            .map_err(CertificateRejection::from)?;
        if constraints.is_some_and(|extension| extension.value.require_explicit_policy.is_some()) {
            return Err(CertificateRejection::Policies.into());
        }
    }
    Ok(())
}

/// Returns whether Go knows this kind of name.
fn is_known_name(name: &GeneralName<'_>) -> bool {
    matches!(
        name,
        GeneralName::DNSName(_)
            | GeneralName::RFC822Name(_)
            | GeneralName::IPAddress(_)
            | GeneralName::URI(_)
    )
}

/// Returns whether all constraints are on kinds of names that Go knows. They are in two optional
/// lists: the permitted names and the excluded ones.
fn has_known_names(constraints: &NameConstraints<'_>) -> bool {
    [
        &constraints.permitted_subtrees,
        &constraints.excluded_subtrees,
    ]
    .into_iter()
    .flatten()
    .flatten()
    .all(|subtree| is_known_name(&subtree.base))
}
