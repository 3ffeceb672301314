//! Selects an etcd member to which a waiting member forwards its clients, and connects to its
//! client port. Such an etcd is called an *upstream*.
//!
//! Guarantees: the other end of a connection is etcd, and what a client has sent with TLS is never
//! forwarded without TLS.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use metastore_transport::http2::configure_client;
use metastore_transport::stream::Stream;
use metastore_transport::url::Url;
use tonic::transport::{Channel, Endpoint};

use crate::decision::{Peer, etcd_voters, members_of_etcd};
use crate::probe::probe;
use crate::record::Member;
use crate::state::{AnonymousAccess, ClusterView, WaitingMember};

/// etcd closes a connection that sends pings more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of bytes of a response that this member buffers for a slow client.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// How a connection reaches etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Plaintext,
    /// TLS with the certificate of this member.
    OwnTls,
    /// Plain TCP to a port with TLS. The client's own handshake passes through it.
    ClientTls,
}

/// The error if no etcd can be reached. After an error with this text, etcd's client repeats even a
/// write (`isSafeRetryMutableRPC` in `client/v3/retry.go`).
#[derive(Debug, thiserror::Error)]
#[error("there is no connection available")]
pub(crate) struct NoUpstream;

/// The clients of a port cannot be forwarded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("clients of {port} cannot be forwarded: {reason}")]
pub struct NoRoute {
    port: String,
    reason: &'static str,
}

impl ClusterView {
    /// Returns an error unless there is an etcd member for the clients of each port.
    pub(crate) fn check_routes(&self, ports: &[Url]) -> Result<(), NoRoute> {
        let has_no_route = |port: &&Url| {
            let transport = if port.is_secure() {
                Transport::ClientTls
            } else {
                self.transport_for_plaintext()
            };
            self.upstreams(transport).is_empty()
        };
        let Some(port) = ports.iter().find(has_no_route) else {
            return Ok(());
        };

        let reason = if !self.can_forward() {
            "no other voter has an address of its own in --advertise-client-urls"
        } else if port.is_secure() {
            "the other voters advertise no client URL with TLS"
        } else if self.access == AnonymousAccess::Denied {
            "the other voters advertise only URLs with TLS, and authentication is enabled"
        } else {
            "the other voters advertise only URLs with TLS, at which this member cannot connect with its certificate and its CAs"
        };
        let port = port.to_string();
        Err(NoRoute { port, reason })
    }

    /// Returns the voters that run etcd, each with every client URL of it that suits `transport`.
    pub(crate) fn upstreams(&self, transport: Transport) -> Vec<(Member, Url)> {
        let is_secure = transport != Transport::Plaintext;
        let of_member = |member: &Member| {
            let urls = client_urls(members_of_etcd(&self.peers), member)
                .filter(|url| url.is_secure() == is_secure);
            Vec::from_iter(urls.map(|url| (member.clone(), url)))
        };
        etcd_voters(&self.peers).flat_map(of_member).collect()
    }

    /// Returns whether there is any upstream, with or without TLS.
    pub(crate) fn can_forward(&self) -> bool {
        let mut transports = [Transport::Plaintext, Transport::ClientTls].into_iter();
        transports.any(|transport| !self.upstreams(transport).is_empty())
    }

    /// Returns the transport for a client without TLS. This member uses TLS for it only if no etcd
    /// has a port without TLS, and authentication is off.
    pub(crate) fn transport_for_plaintext(&self) -> Transport {
        let needs_tls = self.upstreams(Transport::Plaintext).is_empty();
        if needs_tls && self.access == AnonymousAccess::Allowed {
            Transport::OwnTls
        } else {
            Transport::Plaintext
        }
    }
}

/// Returns the client URLs that lead to `member` and to no other. It omits a URL that several
/// members advertise, because that belongs to a load balancer. It also omits Unix sockets, and the
/// loopback addresses of a member on another machine, because they would lead to this machine.
fn client_urls<'m>(members: &'m [Member], member: &'m Member) -> impl Iterator<Item = Url> + 'm {
    let mut peer_urls = member.peer_urls.iter().flat_map(|url| Url::parse(url));
    let is_on_this_machine = peer_urls.any(|url| is_local(&url));
    let is_shared = move |url: &String| {
        let mut others = members.iter().filter(|other| other.id != member.id);
        others.any(|other| other.client_urls.contains(url))
    };
    let own_urls = member.client_urls.iter().filter(move |url| !is_shared(url));
    let urls = own_urls.flat_map(|url| Url::parse(url));
    urls.filter(move |url| !url.is_unix() && (is_on_this_machine || !is_local(url)))
}

fn is_local(url: &Url) -> bool {
    let is_local_address = |address: IpAddr| address.is_loopback() || address.is_unspecified();
    url.host() == "localhost" || url.host().parse().is_ok_and(is_local_address)
}

impl WaitingMember {
    /// Connects to an etcd member. Successive calls start with different members, and try the
    /// others if that fails.
    pub(crate) async fn connect(&self, transport: Transport) -> Result<Stream, NoUpstream> {
        let (mut upstreams, cluster_id) = {
            let view = self.view.borrow();
            (view.upstreams(transport), view.record.cluster_id)
        };

        let position = self.next_upstream.fetch_add(1, Relaxed);
        let first = position.checked_rem(upstreams.len()).ok_or(NoUpstream)?;
        upstreams.rotate_left(first);

        for (member, url) in upstreams {
            // The client's own handshake will pass through, so the dialer must not start TLS.
            let url = match transport {
                Transport::ClientTls => format!("http://{}", url.authority()),
                Transport::Plaintext | Transport::OwnTls => url.as_str().to_owned(),
            };
            let stream = match self.options.client_dialer.connect(&url).await {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::debug!(url, %error, "failed to connect to etcd");
                    continue;
                }
            };
            // MetaStore may have taken the place of that etcd since the last probe, and would
            // forward the client once more. So the peer port is probed again after connecting. If
            // etcd still answers there, the new connection either leads to that etcd, or is dead.
            let peer = probe(&self.options, cluster_id, &member).await;
            if matches!(peer, Some(Peer::Etcd { .. })) {
                return Ok(stream);
            }
        }
        Err(NoUpstream)
    }

    /// Returns a channel that connects on first use, and again when its connection has ended.
    pub(crate) fn channel(self: &Arc<Self>, transport: Transport) -> Channel {
        let member = self.clone();
        let connector = tower::service_fn(move |_| {
            let member = member.clone();
            async move { member.connect(transport).await.map(TokioIo::new) }
        });
        // The connector chooses the address; the endpoint only needs a valid authority.
        configure_client(Endpoint::from_static("http://etcd"))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .connect_with_connector_lazy(connector)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_that_may_lead_to_another_member_are_not_used() {
        let member = |id, peer: &str, clients: &[&str]| Member {
            id,
            peer_urls: vec![peer.to_owned()],
            client_urls: clients.iter().map(|&url| url.to_owned()).collect(),
            ..Member::default()
        };
        let (balancer, own) = ("http://etcd.example:2379", "http://10.0.0.1:2379");
        let local = ["http://localhost:1", "http://0.0.0.0:2", "http://[::1]:3"];
        let members = [
            member(1, "http://10.0.0.1:2380", &[balancer, own, "unix://a:1"]),
            member(
                2,
                "http://10.0.0.2:2380",
                &[&local[..], &[balancer]].concat(),
            ),
            member(3, "http://127.0.0.1:2380", &["http://127.0.0.1:4"]),
        ];
        let urls = members
            .iter()
            .flat_map(|member| client_urls(&members, member));
        let urls = Vec::from_iter(urls.map(|url| url.as_str().to_owned()));
        assert_eq!(urls, [own, "http://127.0.0.1:4"]);
    }
}
