//! Decides whether a certificate is valid for a host, by the rules of `VerifyHostname` in Go's
//! `crypto/x509`. It is used for the server of an outgoing connection, and for
//! `--*-cert-allowed-hostname`.
//!
//! Guarantees: only alternative names count, an address matches only addresses, and a wildcard
//! stands for exactly one label.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use rustls_pki_types::CertificateDer;

use super::error::CertificateRejection;
use super::files;
use super::san::{self, Names};

/// Checks that the certificate which a server has presented can replace the certificate in `file`.
/// It must be valid for each of `hosts` for which the one in `file` is valid.
///
/// # Errors
/// Fails if it is not valid for such a host, or if a certificate is missing.
pub fn verify_same_hosts(
    presented: Option<&CertificateDer<'_>>,
    file: &Path,
    hosts: &[String],
) -> io::Result<()> {
    let own = files::certificates(file).map_err(io::Error::other)?;
    let (Some(own), Some(presented)) = (own.first(), presented) else {
        return Err(io::Error::other("there is no certificate"));
    };

    let mut hosts = hosts.iter().filter(|host| verify(own, host).is_ok());
    hosts.try_for_each(|host| verify(presented, host).map_err(io::Error::other))
}

/// Returns an error with Go's text unless the certificate is valid for `host`.
pub(super) fn verify(
    certificate: &CertificateDer<'_>,
    host: &str,
) -> Result<(), CertificateRejection> {
    let Names { addresses, hosts } = san::names_of(certificate)
        .map_err(|mismatch| CertificateRejection::Unreadable(mismatch.reason))?;

    let reason = match address(host) {
        Some(address) if addresses.contains(&address) => return Ok(()),
        Some(address) if addresses.is_empty() => {
            format!(
                "cannot validate certificate for {address} because it doesn't contain any IP SANs"
            )
        }
        Some(address) => {
            let valid: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
            format!(
                "certificate is valid for {}, not {address}",
                valid.join(", ")
            )
        }
        None if hosts.iter().any(|pattern| matches(pattern, host)) => return Ok(()),
        None if hosts.is_empty() => {
            format!("certificate is not valid for any names, but wanted to match {host}")
        }
        None => format!("certificate is valid for {}, not {host}", hosts.join(", ")),
    };
    Err(CertificateRejection::Hostname(reason))
}

/// Parses an address, which may be in brackets. An IPv4 address is equal to its form in IPv6.
pub(super) fn address(host: &str) -> Option<IpAddr> {
    let bare = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let address: IpAddr = bare.unwrap_or(host).parse().ok()?;
    Some(address.to_canonical())
}

/// Returns whether a name in a certificate matches a host name. The wildcard and a dot at the end
/// of the host have a meaning only if both names are well-formed. Other names must be equal.
fn matches(pattern: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    let domain = pattern.strip_prefix("*.");
    if !is_well_formed(relative) || !is_well_formed(domain.unwrap_or(pattern)) {
        return !relative.is_empty() && pattern.eq_ignore_ascii_case(host);
    }

    match domain {
        Some(domain) => relative
            .split_once('.')
            .is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain)),
        None => pattern.eq_ignore_ascii_case(relative),
    }
}

/// Returns whether each label of a name is a valid label of a host name.
fn is_well_formed(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    name.split('.')
        .all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed))
}
