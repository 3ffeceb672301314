//! Replaces the defaults of the advertised URLs and of `--initial-cluster` with values that suit
//! this machine. The module `build` calls this while it builds the configuration.
//!
//! It follows `UpdateDefaultClusterFromName` and `InferLocalAddr` in etcd's
//! `server/embed/config.go`.

use std::io;
use std::net::{IpAddr, UdpSocket};

use metastore_transport::url::Url;

use super::Advertise;
use crate::flag::values::Values;
use crate::logging::DeferredEvent;

const DEFAULT_NAME: &str = "default";
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";
const DEFAULT_PEER: &str = "http://localhost:2380";
const DEFAULT_CLIENT: &str = "http://localhost:2379";

pub(super) struct Addresses {
    pub(super) advertise: Advertise,
    pub(super) initial_cluster: String,
}

/// Returns the advertised URLs and the initial cluster. A member that listens on 0.0.0.0 advertises
/// the address of its default route instead of the default URL. A member with a name but with the
/// default `--initial-cluster` is the single member of its cluster.
pub(super) fn resolve(values: &Values, events: &mut Vec<DeferredEvent>) -> Addresses {
    resolve_with(values, events, default_address)
}

/// Does the work of [`resolve`]. Tests pass their own `default_address`.
fn resolve_with(
    values: &Values,
    events: &mut Vec<DeferredEvent>,
    default_address: impl Fn() -> io::Result<IpAddr>,
) -> Addresses {
    let mut peer = values.urls("initial-advertise-peer-urls").urls.clone();
    let mut client = values.urls("advertise-client-urls").urls.clone();
    let wildcard_listener = |flag: &str| {
        let first = values.urls(flag).urls.first();
        first.filter(|url| url.host() == "0.0.0.0").cloned()
    };

    // Only an advertised URL that still has its default is replaced.
    let mut peer_listener = None;
    if is_only(&peer, DEFAULT_PEER) {
        peer_listener = wildcard_listener("listen-peer-urls");
    }
    let mut client_listener = None;
    if is_only(&client, DEFAULT_CLIENT) {
        client_listener = wildcard_listener("listen-client-urls");
    }

    if peer_listener.is_some() || client_listener.is_some() {
        match default_address() {
            Ok(host) => {
                let host = host.to_string();
                if let Some(listener) = peer_listener {
                    peer[0] = Url::tcp(peer[0].scheme(), &host, listener.port());
                }
                if let Some(listener) = client_listener {
                    client[0] = Url::tcp(client[0].scheme(), &host, listener.port());
                }
                events.push(
                    DeferredEvent::info("detected default host for advertise").with("host", host),
                );
            }
            Err(error) => {
                events.push(DeferredEvent::info("failed to detect default host").error(error))
            }
        }
    }

    let name = values.text("name");
    let mut initial_cluster = values.text("initial-cluster").to_owned();
    if name != DEFAULT_NAME && initial_cluster == DEFAULT_CLUSTER {
        let name = if name.is_empty() { DEFAULT_NAME } else { name };
        let pairs: Vec<_> = peer.iter().map(|url| format!("{name}={url}")).collect();
        initial_cluster = pairs.join(",");
    }

    Addresses {
        advertise: Advertise { peer, client },
        initial_cluster,
    }
}

fn is_only(urls: &[Url], text: &str) -> bool {
    urls.len() == 1 && urls[0].as_str() == text
}

/// Returns the local address of the default route. Connecting a datagram socket sends nothing.
fn default_address() -> io::Result<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    // This address is reserved for documentation. So it takes the default route, and never
    // responds.
    socket.connect("192.0.2.1:9")?;
    Ok(socket.local_addr()?.ip())
}

/// Returns the first advertised peer address that is neither loopback nor unspecified.
pub(super) fn local_address(
    advertise: &Advertise,
    events: &mut Vec<DeferredEvent>,
) -> Option<IpAddr> {
    let address = advertise
        .peer
        .iter()
        .filter_map(|url| url.host().parse::<IpAddr>().ok())
        .find(|address| !address.is_loopback() && !address.is_unspecified());

    let urls: Vec<_> = advertise.peer.iter().map(Url::as_str).collect();
    events.push(match address {
        Some(address) => DeferredEvent::info("setting member local address")
            .with("LocalAddr", address.to_string()),
        None => DeferredEvent::warn(
            "unable to set a member local address due to lack of suitable local addresses",
        )
        .with("advertise-peer-urls", urls),
    });
    address
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;
    use crate::logging::messages;

    fn resolve(
        arguments: &[&str],
        address: io::Result<&str>,
    ) -> (Vec<String>, String, Vec<String>) {
        let values = command_line::values(arguments);
        let mut events = Vec::new();
        let addresses = resolve_with(&values, &mut events, || match &address {
            Ok(address) => Ok(address.parse().expect("an address")),
            Err(error) => Err(io::Error::from(error.kind())),
        });
        let Advertise { peer, client } = addresses.advertise;
        let urls = peer.iter().chain(&client).map(Url::to_string).collect();
        (urls, addresses.initial_cluster, messages(&events))
    }

    #[test]
    fn a_member_that_listens_everywhere_advertises_its_default_address() {
        let (urls, cluster, events) = resolve(
            &[
                "--name=a",
                "--listen-peer-urls=http://0.0.0.0:12380",
                "--listen-client-urls=http://0.0.0.0:12379",
            ],
            Ok("10.0.0.7"),
        );
        assert_eq!(urls, ["http://10.0.0.7:12380", "http://10.0.0.7:12379"]);
        assert_eq!(cluster, "a=http://10.0.0.7:12380");
        assert_eq!(events.len(), 1);
    }

    #[test]
    fn given_urls_are_not_changed() {
        let arguments = &[
            "--listen-peer-urls=http://0.0.0.0:1",
            "--initial-advertise-peer-urls=http://a:1",
            "--initial-cluster=b=http://a:1",
        ];
        let (urls, cluster, events) = resolve(arguments, Ok("10.0.0.7"));
        assert_eq!(urls, ["http://a:1", "http://localhost:2379"]);
        assert_eq!((cluster.as_str(), events.len()), ("b=http://a:1", 0));
    }

    #[test]
    fn without_a_route_the_defaults_stay_and_the_name_still_counts() {
        let unreachable = io::Error::from(io::ErrorKind::NetworkUnreachable);
        let (urls, cluster, events) = resolve(
            &["--name=a", "--listen-peer-urls=http://0.0.0.0:1"],
            Err(unreachable),
        );
        assert_eq!(urls, ["http://localhost:2380", "http://localhost:2379"]);
        assert_eq!(cluster, "a=http://localhost:2380");
        assert_eq!(events, ["failed to detect default host"]);
    }

    #[test]
    fn a_member_connects_from_its_first_address_that_others_reach() {
        let urls =
            Url::parse_list("http://127.0.0.1:1,http://10.0.0.9:1,http://name:1").expect("URLs");
        let advertise = Advertise {
            peer: urls,
            client: Vec::new(),
        };
        assert_eq!(
            local_address(&advertise, &mut Vec::new()),
            Some("10.0.0.9".parse().expect("an address"))
        );
    }
}
