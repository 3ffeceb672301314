//! Restricts the accepted certificates to those with certain names, for the flags
//! `--*-cert-allowed-cn` and `--*-cert-allowed-hostname`. The verifiers apply this after they have
//! checked the chain. It follows `baseConfig` in etcd's `client/pkg/transport/listener.go`.

use rustls_pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::error::{CertificateRejection, Error};
use super::options::TlsOptions;
use super::{hostname, x509};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AllowedNames {
    Any,
    CommonNames(Vec<String>),
    Hostnames(Vec<String>),
}

impl AllowedNames {
    pub(super) fn from_options(options: &TlsOptions) -> Result<Self, Error> {
        let cns = &options.allowed_cns;
        let hostnames = &options.allowed_hostnames;
        match (cns.is_empty(), hostnames.is_empty()) {
            (true, true) => Ok(Self::Any),
            (false, true) => Ok(Self::CommonNames(cns.clone())),
            (true, false) => Ok(Self::Hostnames(hostnames.clone())),
            (false, false) => Err(Error::ConflictingNameRules {
                cns: cns.clone(),
                hostnames: hostnames.clone(),
            }),
        }
    }

    /// Returns an error if the certificate has none of the names.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(), CertificateRejection> {
        let allowed = match self {
            Self::Any => true,
            Self::CommonNames(names) => {
                let name = name_in(&x509::parse(certificate)?);
                names.contains(&name.unwrap_or_default())
            }
            Self::Hostnames(names) => names
                .iter()
                .any(|name| hostname::verify(certificate, name).is_ok()),
        };
        if allowed {
            Ok(())
        } else {
            Err(CertificateRejection::NotAllowed)
        }
    }
}

/// Returns the common name of a certificate, which is empty if it has none. Returns `None` if the
/// certificate cannot be parsed.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = x509::parse(certificate).ok()?;
    Some(name_in(&parsed).unwrap_or_default())
}

/// Returns the common name. If there are several, it returns the last one, as Go does.
fn name_in(parsed: &X509Certificate<'_>) -> Option<String> {
    let name = parsed.subject().iter_common_name().last()?;
    name.as_str().ok().map(str::to_owned)
}
