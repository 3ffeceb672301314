//! Parses and checks `--initial-cluster`, which lists the members of a new cluster, and derives a
//! founder's identity from it. A member needs this when it starts without data.
//!
//! It follows etcd's `client/pkg/types/urlsmap.go`, and `VerifyBootstrap` and `VerifyJoinExisting`
//! in `server/config/config.go`.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use metastore_data_dir::Identity;
use metastore_member_id::MemberId;
use metastore_state_machine::membership::identity::{InitialMember, cluster_id, member_id};
use metastore_transport::go_errors;
use metastore_transport::url::{self, Url, reject_passwords};

use super::{ClusterState, Config, ConfigError, Discovery, Members};
use crate::logging::DeferredEvent;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RESOLVE_RETRY: Duration = Duration::from_secs(1);

impl Config {
    /// Returns the members from `--initial-cluster` or from discovery. They must include this
    /// member's name and, in a new cluster, its advertised URLs. Only a member without data may
    /// call this. The call blocks for up to 30 s while host names do not resolve.
    ///
    /// # Errors
    /// The list is invalid or does not fit this member. The error has etcd's message.
    pub fn members_of_new_cluster(&self) -> Result<Members, ConfigError> {
        let members = parse_members(&self.cluster.initial)?;
        let Some(local) = members.get(&self.name) else {
            return Err(ConfigError::NameNotInCluster(self.name.clone()));
        };
        if self.cluster.state == ClusterState::New {
            compare(&self.name, &self.advertise.peer, local, &resolve)?;
        }

        if has_duplicate_url(&members) {
            return Err(ConfigError::DuplicateUrl(format_members(&members)));
        }

        let registers = matches!(self.cluster.discovery, Some(Discovery::Registry(_)));
        if registers && self.cluster.state == ClusterState::Existing {
            return Err(ConfigError::DiscoveryOfExisting);
        }

        Ok(members)
    }

    /// Derives this member's identity in a new cluster. As in etcd, the IDs are computed from flags
    /// that are the same on all members.
    ///
    /// # Errors
    /// As for [`Self::members_of_new_cluster`].
    pub fn identity_in_new_cluster(&self) -> Result<Identity, ConfigError> {
        let members = self.members_of_new_cluster()?;
        let members: Vec<InitialMember> = members
            .iter()
            .map(|(name, urls)| {
                let peer_urls = url::to_strings(urls);
                // The last argument is a time, which only members that are added later have in
                // their ID.
                let id = member_id(&peer_urls, &self.cluster.token, None);
                InitialMember {
                    id,
                    name: name.clone(),
                    peer_urls,
                }
            })
            .collect();

        let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        let local = members.iter().find(|member| member.name == self.name);
        let local = local.ok_or_else(|| ConfigError::NameNotInCluster(self.name.clone()))?;

        Ok(Identity {
            cluster_id: cluster_id(&ids),
            member_id: MemberId::new(local.id),
            members: match self.cluster.discovery {
                Some(Discovery::Dns(_)) => without_names(&members),
                _ => members,
            },
            joins: false,
        })
    }
}

/// Returns the members with empty names. SRV records contain no names, so each member knows only
/// its own, but all members must write the same first log entry. A member publishes its name later,
/// when it serves clients.
fn without_names(members: &[InitialMember]) -> Vec<InitialMember> {
    let nameless = |member: &InitialMember| InitialMember {
        name: String::new(),
        ..member.clone()
    };
    members.iter().map(nameless).collect()
}

/// Parses `name=url,name=url`. A name may have several URLs, which are sorted.
///
/// # Errors
/// A URL is invalid. The error has etcd's message for the first such URL.
pub fn parse_members(text: &str) -> Result<Members, ConfigError> {
    let mut members = Members::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
        // A password can contain a comma, so that `url` has only a part of it, which the error of
        // this URL would show. Therefore the whole text is checked for passwords first, and that
        // error takes precedence.
        let url = Url::parse(url).or_else(|error| reject_passwords(text).and(Err(error)));
        let url = url.map_err(ConfigError::InitialCluster)?;
        members.entry(name.to_owned()).or_default().push(url);
    }

    for urls in members.values_mut() {
        urls.sort();
    }
    Ok(members)
}

/// Returns whether two URLs of the cluster are equal.
pub fn has_duplicate_url(members: &Members) -> bool {
    let mut seen = BTreeSet::new();
    !members
        .values()
        .flatten()
        .all(|url| seen.insert(url.as_str()))
}

/// Formats the members as etcd does, as sorted `name=url` pairs with commas between them.
pub fn format_members(members: &Members) -> String {
    let mut pairs: Vec<_> = members
        .iter()
        .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
        .collect();
    pairs.sort();
    pairs.join(",")
}

/// Fails if the `advertised` URLs of this member differ from its URLs in the `initial` cluster,
/// even after their host names have been resolved. The error says which side lacks a URL.
fn compare(
    name: &str,
    advertised: &[Url],
    initial: &[Url],
    resolve: &dyn Fn(&Url) -> Result<Option<SocketAddr>, String>,
) -> Result<(), ConfigError> {
    let reason = match url_lists_equal(advertised, initial, resolve) {
        Ok(()) => return Ok(()),
        Err(reason) => reason,
    };

    let missing_from = |urls: &[Url], others: &[Url]| -> Vec<Url> {
        let missing = urls.iter().filter(|url| !others.contains(url));
        missing.cloned().collect()
    };
    let join = |urls: &[Url], prefix: &str| {
        let urls: Vec<_> = urls.iter().map(|url| format!("{prefix}{url}")).collect();
        urls.join(",")
    };
    let prefix = format!("{name}=");
    let cluster = join(advertised, &prefix);

    let missing = join(&missing_from(initial, advertised), &prefix);

    if !missing.is_empty() {
        return Err(ConfigError::NotAdvertised {
            missing,
            advertised: join(advertised, ""),
            reason,
        });
    }

    let missing = join(&missing_from(advertised, initial), "");
    if !missing.is_empty() {
        return Err(ConfigError::NotInCluster { missing, cluster });
    }

    Err(ConfigError::NotResolved {
        advertised: join(advertised, ""),
        cluster,
        reason,
    })
}

/// Returns whether two sorted lists of URLs resolve to the same addresses. Blocks for up to 30 s
/// while names do not resolve.
pub fn resolve_to_same_addresses(a: &[Url], b: &[Url]) -> bool {
    url_lists_equal(a, b, &resolve).is_ok()
}

/// Compares two sorted lists of URLs, first as they are written and then with resolved host names.
/// The error describes the difference. This follows `URLStringsEqual` in etcd's
/// `pkg/netutil/netutil.go`.
fn url_lists_equal(
    a: &[Url],
    b: &[Url],
    resolve: &dyn Fn(&Url) -> Result<Option<SocketAddr>, String>,
) -> Result<(), String> {
    let texts = |urls: &[Url]| {
        let quoted: Vec<_> = urls
            .iter()
            .map(|url| format!("{:?}", url.as_str()))
            .collect();
        format!("[{}]", quoted.join(" "))
    };
    if a.len() != b.len() {
        return Err(format!("len({}) != len({})", texts(a), texts(b)));
    }
    if a.iter().zip(b).all(|(a, b)| urls_equal(a, b)) {
        return Ok(());
    }

    let resolve_url = |url: &Url| match resolve(url) {
        Ok(Some(address)) => {
            let host = address.ip().to_string();
            let port = address.port().to_string();
            Ok(Url::tcp(url.scheme(), &host, &port))
        }
        Ok(None) => Ok(url.clone()),
        Err(error) => Err(format!("failed to resolve {:?} ({error})", url.as_str())),
    };
    let resolved = |urls: &[Url]| -> Result<Vec<Url>, String> {
        let mut urls: Vec<_> = urls.iter().map(resolve_url).collect::<Result<_, _>>()?;
        urls.sort();
        Ok(urls)
    };
    let a = resolved(a)?;
    let b = resolved(b)?;

    match a.iter().zip(&b).find(|(a, b)| !urls_equal(a, b)) {
        Some((a, b)) => Err(format!(
            "resolved urls: {:?} != {:?}",
            a.as_str(),
            b.as_str()
        )),
        None => Ok(()),
    }
}

/// Returns whether two URLs are equal, also if they write the same IP address differently.
fn urls_equal(a: &Url, b: &Url) -> bool {
    let host = |url: &Url| {
        url.host()
            .parse::<IpAddr>()
            .map_or(url.host().to_owned(), |ip| ip.to_string())
    };
    a.as_str() == b.as_str()
        || (!a.is_unix() && a.scheme() == b.scheme() && host(a) == host(b) && a.port() == b.port())
}

/// Returns the address of a URL, or `None` for a Unix socket and for localhost. A failed lookup is
/// retried for a while, because the DNS name of a pod may appear after the pod has started.
fn resolve(url: &Url) -> Result<Option<SocketAddr>, String> {
    if url.is_unix() || url.host() == "localhost" {
        return Ok(None);
    }

    let start = Instant::now();
    let port = url
        .port()
        .parse::<u16>()
        .map_err(|error| error.to_string())?;
    loop {
        let reason = match (url.host(), port).to_socket_addrs() {
            Ok(mut addresses) => match addresses.next() {
                Some(address) => return Ok(Some(address)),
                None => "no such host".to_owned(),
            },
            Err(error) => go_errors::os_error(&error),
        };

        DeferredEvent::warn("failed to resolve URL Host")
            .with("url", url.as_str())
            .with("retry-interval", "1s")
            .error(&reason)
            .log();
        if start.elapsed() >= RESOLVE_TIMEOUT {
            return Err(reason);
        }
        thread::sleep(RESOLVE_RETRY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Vec<Url> {
        Url::parse_list(text).expect("URLs")
    }

    fn resolve_as_ten(url: &Url) -> Result<Option<SocketAddr>, String> {
        let host = if url.host() == "one" {
            "10.0.0.1"
        } else {
            url.host()
        };
        format!("{host}:{}", url.port())
            .parse()
            .map(Some)
            .map_err(|_| "no such host".to_owned())
    }

    fn compare(advertised: &str, initial: &str) -> Result<(), String> {
        super::compare("a", &urls(advertised), &urls(initial), &resolve_as_ten)
            .map_err(|e| e.to_string())
    }

    #[test]
    fn a_cluster_is_names_with_urls() {
        let members = parse_members("b=http://b:1,a=http://a:2,,a=http://a:1").expect("members");
        assert_eq!(
            format_members(&members),
            "a=http://a:1,a=http://a:2,b=http://b:1"
        );
        for text in ["foo", "a=foo"] {
            let urls = text.strip_prefix("a=").unwrap_or("");
            assert_eq!(
                parse_members(text).expect_err(text).to_string(),
                format!(
                    "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: {urls}"
                )
            );
        }
    }

    #[test]
    fn names_and_addresses_of_the_same_place_are_equal() {
        assert_eq!(compare("http://one:1", "http://10.0.0.1:1"), Ok(()));
        assert_eq!(compare("http://[::1]:1", "http://[0:0::1]:1"), Ok(()));
    }

    /// Messages of etcd 3.7.5.
    #[test]
    fn mismatched_urls_are_rejected_with_the_errors_of_etcd() {
        assert_eq!(
            compare("http://127.0.0.1:22380", "http://127.0.0.1:22380,http://127.0.0.1:22381"),
            Err("--initial-cluster has a=http://127.0.0.1:22381 but missing from \
                 --initial-advertise-peer-urls=http://127.0.0.1:22380 (len([\"http://127.0.0.1:22380\"]) != \
                 len([\"http://127.0.0.1:22380\" \"http://127.0.0.1:22381\"]))"
                .to_owned())
        );
        assert_eq!(
            compare(
                "http://127.0.0.1:22380,http://127.0.0.1:22381",
                "http://127.0.0.1:22380"
            ),
            Err(
                "--initial-advertise-peer-urls has http://127.0.0.1:22381 but missing from \
                 --initial-cluster=a=http://127.0.0.1:22380,a=http://127.0.0.1:22381"
                    .to_owned()
            )
        );
        assert_eq!(
            compare("http://10.0.0.2:1", "http://one:1"),
            Err("--initial-cluster has a=http://one:1 but missing from \
                 --initial-advertise-peer-urls=http://10.0.0.2:1 (resolved urls: \"http://10.0.0.2:1\" != \
                 \"http://10.0.0.1:1\")"
                .to_owned())
        );
    }
}
