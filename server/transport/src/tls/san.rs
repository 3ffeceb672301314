//! Checks that the subject alternative names (SANs) in a member's certificate match the address
//! from which it connects. The peer port does this after each handshake. It follows `checkCertSAN`
//! in etcd's `client/pkg/transport/listener_tls.go`.
//!
//! Unlike in etcd, names that have matched an address continue to match it while their lookups fail
//! or hang.

use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::x509;
use crate::dns::{Resolver, hosts_file};
use crate::lookup_cache::{Lookup, LookupCache};

/// How long a connection waits for a new lookup if the previous one has matched. After that time
/// the earlier match counts.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(100);

/// The error if the names of a certificate do not match the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// etcd's message.
    pub(super) reason: String,
    /// The addresses and host names in the certificate, for the log.
    pub(super) names: Vec<String>,
}

/// The addresses and host names of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    pub(super) addresses: Vec<IpAddr>,
    pub(super) hosts: Vec<String>,
}

/// Checks the certificate of a member that connects from `remote`. It accepts a certificate without
/// names, one that contains this address, and one with a host name that belongs to this address.
pub(super) async fn check(
    certificate: &CertificateDer<'_>,
    remote: IpAddr,
    matcher: &HostMatcher,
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
    } else if matcher.matches(remote, &names.hosts).await {
        return Ok(());
    } else {
        let quoted: Vec<_> = names.hosts.iter().map(|host| format!("{host:?}")).collect();
        let quoted = quoted.join(" ");
        format!("tls: \"{remote}\" does not match any of DNSNames [{quoted}]")
    };
    let names = [addresses, names.hosts].concat();
    Err(Mismatch { reason, names })
}

/// Returns the alternative names of a certificate.
pub(super) fn names_of(certificate: &CertificateDer<'_>) -> Result<Names, Mismatch> {
    let unreadable = |reason: String| Mismatch {
        reason,
        names: Vec::new(),
    };
    let parsed = x509::parse(certificate).map_err(|error| unreadable(error.to_string()))?;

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

/// A cache of lookups. Its key is an address with the hosts of a certificate, and its answer is the
/// name by which they have matched, if any.
type Matches = LookupCache<(IpAddr, Vec<String>), Option<String>>;

/// Compares addresses with the host names of certificates.
#[derive(Default)]
pub(super) struct HostMatcher {
    /// The lookups from an address to its names.
    reverse: Matches,
    /// The lookups from the hosts to their addresses.
    forward: Matches,
}

impl HostMatcher {
    /// Returns whether the address belongs to one of the hosts. It resolves the address to names
    /// and, at the same time, the hosts to addresses; either match is enough.
    async fn matches(&self, remote: IpAddr, hosts: &[String]) -> bool {
        let key = (remote, hosts.to_vec());
        let patterns = hosts.to_vec();
        let hosts = hosts.to_vec();

        let reverse = self
            .reverse
            .refresh(key.clone(), move |_| find_name(remote, &patterns));
        let forward = self.forward.refresh(key, move |previous| {
            find_host(&hosts, previous.answer.flatten(), |host| {
                resolves_to(host, remote)
            })
        });

        tokio::select! {
            true = is_match(reverse) => true,
            true = is_match(forward) => true,
            else => false,
        }
    }
}

/// Waits for the result of a lookup. If the previous lookup has matched, a slow one counts as a
/// match too.
async fn is_match(lookup: Lookup<Option<String>>) -> bool {
    let has_matched = matches!(lookup.previous.answer, Some(Some(_)));
    tokio::select! {
        biased;
        answer = lookup.wait_answer() => matches!(answer, Ok(Some(_))),
        () = tokio::time::sleep(RECHECK_TIMEOUT), if has_matched => true,
    }
}

/// Returns a name of the address that matches one of the hosts, or `None` if its names do not
/// match. It fails if the lookup finds no name at all. The call blocks.
fn find_name(remote: IpAddr, hosts: &[String]) -> Result<Option<String>, String> {
    let first = dns_lookup::lookup_addr(&remote).map_err(|error| error.to_string())?;
    if matches_any(&first, hosts) {
        return Ok(Some(first));
    }

    // The operating system returns only one name. `/etc/hosts` often has the short one first, and a
    // Kubernetes pod has several in DNS.
    let mut listed = hosts_file::names_of(remote).into_iter();
    if let Some(name) = listed.find(|name| matches_any(name, hosts)) {
        return Ok(Some(name));
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let names = runtime.block_on(Resolver::from_system_config().names_of(remote));
    Ok(names.into_iter().find(|name| matches_any(name, hosts)))
}

/// Returns a host for which `resolves` says that it has the address. The host that has `matched`
/// before is tried first. If its lookup fails, so does this function, and the cache keeps the
/// earlier match.
fn find_host(
    hosts: &[String],
    matched: Option<String>,
    resolves: impl Fn(&str) -> Result<bool, String>,
) -> Result<Option<String>, String> {
    if let Some(host) = &matched
        && resolves(host)?
    {
        return Ok(matched);
    }
    let mut hosts = hosts.iter().filter(|host| !host.starts_with("*."));
    Ok(hosts.find(|host| resolves(host) == Ok(true)).cloned())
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

/// Returns whether the host resolves to `remote`. The call blocks.
fn resolves_to(host: &str, remote: IpAddr) -> Result<bool, String> {
    let mut addresses = (host, 0)
        .to_socket_addrs()
        .map_err(|error| error.to_string())?;
    Ok(addresses.any(|address| address.ip().to_canonical() == remote))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::{HostMatcher, Matches, find_host, is_match};

    async fn check(names: &[&str], remote: &str) -> Result<(), String> {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let key = KeyPair::generate().expect("a key");
        let certificate = CertificateParams::new(names)
            .expect("names")
            .self_signed(&key)
            .expect("a certificate");
        let remote = remote.parse().expect("an address");
        super::check(certificate.der(), remote, &HostMatcher::default())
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
    async fn a_match_lasts_until_the_name_resolves_to_another_address() {
        let (matches, hosts) = (Matches::default(), vec!["member".to_owned()]);
        let key = ([127, 0, 0, 1].into(), hosts.clone());
        let failed = || Err("no such host".to_owned());
        for (result, expected) in [
            (failed(), false),
            (Ok(true), true),
            (failed(), true),
            (Ok(false), false),
            (failed(), false),
            (Ok(true), true),
        ] {
            let hosts = hosts.clone();
            let lookup = matches.refresh(key.clone(), move |previous| {
                find_host(&hosts, previous.answer.flatten(), |_| result.clone())
            });
            assert_eq!(
                lookup.wait_answer().await.map(|host| host.is_some()),
                Ok(expected)
            );
        }
        let (_sender, receiver) = std::sync::mpsc::channel();
        let hanging = matches.refresh(key, move |_| {
            receiver.recv().map_err(|error| error.to_string())
        });
        assert!(is_match(hanging).await);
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
