//! Checks that the names in a member's certificate match the address it connects from; follows `checkCertSAN` in
//! `client/pkg/transport/listener_tls.go`.

use std::net::{IpAddr, ToSocketAddrs};

use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::files;
use crate::dns::Resolver;

/// The names do not match the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// etcd's message.
    pub(super) reason: String,
    pub(super) names: Vec<String>,
}

/// The addresses and host names of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    pub(super) addresses: Vec<IpAddr>,
    pub(super) hosts: Vec<String>,
}

/// Accepts a certificate without names, one with the address, and one with a host name that resolves to it.
pub(super) async fn check(
    certificate: &CertificateDer<'_>,
    remote: IpAddr,
) -> Result<(), Mismatch> {
    let names = names_of(certificate)?;
    let remote = remote.to_canonical();
    if (names.addresses.is_empty() && names.hosts.is_empty()) || names.addresses.contains(&remote) {
        return Ok(());
    }
    let addresses: Vec<_> = names.addresses.iter().map(IpAddr::to_string).collect();
    let reason = if names.hosts.is_empty() {
        let valid = addresses.join(", ");
        format!("x509: certificate is valid for {valid}, not {remote}")
    } else if matches_dns_names(remote, &names.hosts).await {
        return Ok(());
    } else {
        let quoted: Vec<_> = names.hosts.iter().map(|host| format!("{host:?}")).collect();
        let quoted = quoted.join(" ");
        format!("tls: \"{remote}\" does not match any of DNSNames [{quoted}]")
    };
    let names = [addresses, names.hosts].concat();
    Err(Mismatch { reason, names })
}

pub(super) fn names_of(certificate: &CertificateDer<'_>) -> Result<Names, Mismatch> {
    let unreadable = |reason: String| Mismatch {
        reason,
        names: Vec::new(),
    };
    let parsed = files::parse(certificate).map_err(|error| unreadable(error.to_string()))?;
    let mut names = Names::default();
    let extension = parsed
        .subject_alternative_name()
        .map_err(|error| unreadable(error.to_string()))?;
    for name in extension
        .iter()
        .flat_map(|extension| &extension.value.general_names)
    {
        match name {
            GeneralName::DNSName(host) => names.hosts.push((*host).to_owned()),
            GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
            _ => {}
        }
    }
    Ok(names)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
        .map(|address| address.to_canonical())
}

/// Resolves the address to names, then these names to addresses.
async fn matches_dns_names(remote: IpAddr, hosts: &[String]) -> bool {
    // The operating system returns only one name, also from /etc/hosts. A Kubernetes pod, for example, has several.
    let first = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&remote).ok());
    if let Some(first) = first.await.ok().flatten()
        && (matches_any(&first, hosts) || {
            let names = Resolver::from_system_config().names_of(remote).await;
            names.iter().any(|name| matches_any(name, hosts))
        })
    {
        return true;
    }
    let hosts = hosts.to_vec();
    let any_resolves = move || hosts.iter().any(|host| resolves_to(host, remote));
    tokio::task::spawn_blocking(any_resolves)
        .await
        .unwrap_or(false)
}

/// Returns whether a name is one of the certificate's, or matches one with a wildcard.
fn matches_any(name: &str, hosts: &[String]) -> bool {
    let name = name.trim_end_matches('.');
    let matches = |host: &String| match host.strip_prefix('*') {
        Some(suffix) if suffix.starts_with('.') => name.ends_with(suffix),
        _ => name == host,
    };
    hosts.iter().any(matches)
}

/// Returns whether the host resolves to `remote`. Blocks.
fn resolves_to(host: &str, remote: IpAddr) -> bool {
    !host.starts_with("*.")
        && (host, 0).to_socket_addrs().is_ok_and(|mut addresses| {
            addresses.any(|address| address.ip().to_canonical() == remote)
        })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    async fn check(names: &[&str], remote: &str) -> Result<(), String> {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let key = KeyPair::generate().expect("a key");
        let certificate = CertificateParams::new(names)
            .expect("names")
            .self_signed(&key)
            .expect("a certificate");
        super::check(certificate.der(), remote.parse().expect("an address"))
            .await
            .map_err(|m| m.reason)
    }

    #[tokio::test]
    async fn accepts_certificates_without_names_or_with_the_address() {
        assert_eq!(check(&[], "10.0.0.1").await, Ok(()));
        assert_eq!(check(&["10.0.0.1"], "10.0.0.1").await, Ok(()));
        assert_eq!(check(&["10.0.0.1"], "::ffff:10.0.0.1").await, Ok(()));
        assert_eq!(check(&["localhost"], "127.0.0.1").await, Ok(()));
    }

    #[tokio::test]
    async fn rejects_other_addresses_with_the_errors_of_etcd() {
        assert_eq!(
            check(&["10.0.0.1", "10.0.0.2"], "10.0.0.3").await,
            Err("x509: certificate is valid for 10.0.0.1, 10.0.0.2, not 10.0.0.3".to_owned())
        );
        assert_eq!(
            check(&["localhost"], "192.0.2.1").await,
            Err("tls: \"192.0.2.1\" does not match any of DNSNames [\"localhost\"]".to_owned())
        );
    }
}
