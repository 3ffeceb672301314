//! Checks that the names in a member's certificate match the address it connects from; follows
//! `checkCertSAN` in `client/pkg/transport/listener_tls.go`.
//!
//! Unlike in etcd, names that have matched an address continue to match it while their lookups fail
//! or hang.

use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::files;
use crate::dns::{Resolver, hosts_file};
use crate::lookup_cache::{Lookup, LookupCache};

/// How long a connection waits for a name server to contradict an earlier match.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(100);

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

/// Accepts a certificate without names, one with the address, and one with a host name that
/// resolves to it.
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

/// The name by which an address has last matched the hosts of a certificate, if any.
type Matches = LookupCache<(IpAddr, Vec<String>), Option<String>>;

/// Compares addresses with the host names of certificates.
#[derive(Default)]
pub(super) struct HostMatcher {
    reverse: Matches,
    forward: Matches,
}

impl HostMatcher {
    /// Resolves the address to names and, at the same time, the hosts to addresses.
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

async fn is_match(lookup: Lookup<Option<String>>) -> bool {
    let has_matched = matches!(lookup.previous.answer, Some(Some(_)));
    tokio::select! {
        biased;
        answer = lookup.wait_answer() => matches!(answer, Ok(Some(_))),
        () = tokio::time::sleep(RECHECK_TIMEOUT), if has_matched => true,
    }
}

/// Returns a name of the address that matches one of the hosts. Fails if the address has no name.
/// Blocks.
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

/// Returns a host that resolves to the address. Fails if the host that has `matched` before does
/// not resolve.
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

/// Returns whether the host resolves to `remote`. Blocks.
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
