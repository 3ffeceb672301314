//! [`Peers`], through which raft reaches the other members. It has the links to each member, and
//! creates them at their first use.
//!
//! Two members share four links, so that a long message never delays a short one:
//!
//! - `control` carries heartbeats, requests for the read index, forwarded commands and leases.
//! - `log` carries the entries of the log.
//! - `calls` carries votes and Hello requests.
//! - `bulk` carries snapshots.
//!
//! The first two are frame connections, each of which carries requests in both directions. Usually
//! one connection serves both members; a member that misses responses on it opens a second one. The
//! last two links use gRPC, with one connection for each direction. All links are kept open,
//! whichever member leads.

mod call_channel;
mod connection_monitor;
mod incoming;
mod links;
mod metered_service;
mod metered_transport;
mod reconnector;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use metastore_member_id::MemberId;
use metastore_metrics::{Counter, Scrape};
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::{HelloRequest, HelloResponse};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tonic::Status;

use crate::MAX_MESSAGE_BYTES;
use crate::connection::{
    FrameClient, NewConnection, OpenConnection, PeerDialer, Purpose, RequestHandler,
};
use crate::dial::Connect;
use crate::identity::{LocalIds, PeerHeaders};
use crate::peer_metrics::{self, PeerMetrics};
pub use call_channel::CallChannel;
use connection_monitor::ConnectionMonitor;
pub use connection_monitor::{CHECK_INTERVAL, RemoteLeader};
pub use incoming::{IncomingPeer, serve};
pub use links::{Client, PeerLinks};
pub use metered_service::MeteredService;
use metered_transport::MeteredClient;
use reconnector::Reconnector;

/// The factor by which the idle timeout is longer on the link for snapshots, because a ping waits
/// there behind the chunks that are on their way.
const BULK_IDLE_FACTOR: u32 = 6;

struct Peer {
    urls: Arc<ArcSwap<Vec<String>>>,
    links: PeerLinks,
    metrics: Arc<PeerMetrics>,
    /// The task that will keep the links open. It is stored here until [`Peers::keep_connected`]
    /// takes and starts it.
    reconnector: Option<Reconnector>,
    /// Holds the running reconnector, so that it ends when the member is removed.
    tasks: JoinSet<()>,
}

/// The timeouts of the connections to other members.
#[derive(Clone, Copy, Debug)]
pub struct LinkTimeouts {
    /// How long a connection may receive nothing, not even the response to a ping, before it is
    /// closed.
    pub idle: Duration,
    /// How long a response may be missing on a frame connection before the link changes to a second
    /// one, which the other member has opened or this one opens for that.
    pub failover: Duration,
}

/// The links to all other members.
pub struct Peers {
    local: LocalIds,
    connect: Connect,
    idle_timeout: Duration,
    runtime: Handle,
    handler: Arc<OnceLock<Weak<dyn RequestHandler>>>,
    peers: Mutex<HashMap<MemberId, Peer>>,
    /// Notified when a member stops responding.
    pub on_lost: Arc<Notify>,
    monitor: Mutex<ConnectionMonitor>,
    /// The received bytes of snapshots, also from members that are not known here yet.
    snapshot_bytes: Arc<Counter>,
}

impl Peers {
    /// Creates the set without any links. Its connections will be served on `runtime`.
    pub fn new(local: LocalIds, connect: Connect, timeouts: LinkTimeouts, runtime: Handle) -> Self {
        Self {
            local,
            connect,
            idle_timeout: timeouts.idle,
            runtime,
            handler: Arc::default(),
            peers: Mutex::default(),
            on_lost: Arc::default(),
            monitor: Mutex::new(ConnectionMonitor::new(timeouts.failover)),
            snapshot_bytes: Arc::new(Counter::new()),
        }
    }

    /// Sets the handler of the requests that arrive over connections opened by this member. Only
    /// the first call has an effect.
    pub fn set_request_handler(&self, handler: &Arc<impl RequestHandler>) {
        let handler: Arc<dyn RequestHandler> = handler.clone();
        let _ = self.handler.set(Arc::downgrade(&handler));
    }

    /// Returns the links to a member, and creates them at the first call. `urls` replace the
    /// previous URLs of the member.
    pub fn links(&self, id: MemberId, urls: &[String]) -> PeerLinks {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&id) {
            if peer.urls.load().as_slice() != urls {
                peer.urls.store(Arc::new(urls.to_vec()));
            }
            return peer.links.clone();
        }

        let urls = Arc::new(ArcSwap::from_pointee(urls.to_vec()));
        let metrics = Arc::new(PeerMetrics::new(self.on_lost.clone()));
        let [calls, bulk] = [1, BULK_IDLE_FACTOR].map(|factor| {
            let connect = self.connect.clone();
            let runtime = self.runtime.clone();
            CallChannel::new(connect, urls.clone(), self.idle_timeout * factor, runtime)
        });
        let links = PeerLinks {
            control: self.frame_client(id, Purpose::Control, &urls, &metrics),
            log: self.frame_client(id, Purpose::Log, &urls, &metrics),
            calls: self.client(id, &calls, &metrics),
            bulk: self.client(id, &bulk, &metrics),
        };

        let reconnector = Reconnector {
            peer_id: id,
            hello: hello_request(self.local.cluster, self.local.member),
            control: links.control.clone(),
            log: links.log.clone(),
            calls,
            bulk,
            metrics: metrics.clone(),
        };

        let peer = Peer {
            urls,
            links: links.clone(),
            metrics,
            reconnector: Some(reconnector),
            tasks: JoinSet::new(),
        };
        peers.insert(id, peer);
        links
    }

    /// Starts the task that keeps all links to a member open for as long as that member responds.
    /// The call has no effect before there are links and a request handler; without a handler, the
    /// other member could not use the connections.
    pub fn keep_connected(&self, id: MemberId) {
        if self.handler.get().is_some()
            && let Some(peer) = self.peers.lock().get_mut(&id)
            && let Some(reconnector) = peer.reconnector.take()
        {
            peer.tasks.spawn_on(reconnector.run(), &self.runtime);
        }
    }

    /// Uses a connection that the member `from` has opened: counts its traffic, and sends this
    /// member's requests for the link `purpose` over it. There is no `purpose` if that member
    /// answers no requests on the connection, as earlier versions do not. Returns false as long as
    /// the member is not known here.
    pub(crate) fn accept(
        &self,
        from: MemberId,
        purpose: Option<Purpose>,
        connection: &Arc<OpenConnection>,
    ) -> bool {
        let peers = self.peers.lock();
        let Some(peer) = peers.get(&from) else {
            return false;
        };
        match purpose {
            Some(Purpose::Control) => peer.links.control.accept(connection.clone()),
            Some(Purpose::Log) => peer.links.log.accept(connection.clone()),
            // `false`: frames on this connection do not prove that the member answers requests.
            None => connection.set_metrics(peer.metrics.clone(), false),
        }
        true
    }

    /// Checks the connections to all members, and returns whether no response is missing. The
    /// caller must call this every [`CHECK_INTERVAL`] while requests are sent or responses are
    /// missing.
    ///
    /// `leader` is none unless another member leads.
    pub fn check(&self, leader: Option<RemoteLeader>) -> bool {
        let mut monitor = self.monitor.lock();
        match leader {
            Some(leader) => monitor.set_leader(leader),
            None => monitor.clear_leader(),
        }

        let mut is_answered = true;
        for (id, peer) in &*self.peers.lock() {
            is_answered &= monitor.check(*id, &peer.links, peer.metrics.last_round_trip());
        }
        is_answered
    }

    /// Returns how long requests to the leader have had no response over any connection. Zero if
    /// the leader responds, if there was no request, or if no other member leads.
    pub fn leader_unanswered_for(&self) -> Duration {
        self.monitor.lock().leader_unanswered_for()
    }

    /// Removes the links to members for which `is_removed` returns true, with their metrics.
    pub fn remove(&self, is_removed: impl Fn(MemberId) -> bool) {
        // `is_removed` is called without the lock, because a caller that has locked the membership
        // may call [`Self::links`].
        let ids: Vec<MemberId> = self.peers.lock().keys().copied().collect();
        for id in ids.into_iter().filter(|id| is_removed(*id)) {
            self.peers.lock().remove(&id);
        }
    }

    /// Returns the traffic metrics of a member to which there are links.
    pub fn metrics(&self, id: MemberId) -> Option<Arc<PeerMetrics>> {
        Some(self.peers.lock().get(&id)?.metrics.clone())
    }

    /// Returns how long a member has been responding without interruption; none if it does not
    /// respond.
    pub fn active_for(&self, id: MemberId) -> Option<Duration> {
        self.metrics(id)?.active_for()
    }

    /// Returns the frame connections that have been established since the previous call.
    pub fn take_new_connections(&self) -> Vec<NewConnection> {
        let peers = self.peers.lock();
        let links = peers.values().map(|peer| &peer.links);
        let clients = links.flat_map(|links| [&links.control, &links.log]);
        clients
            .flat_map(FrameClient::take_new_connections)
            .collect()
    }

    /// Returns how many bytes of snapshots have arrived, including those of incomplete chunks.
    pub fn received_snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.get()
    }

    pub fn cluster_id(&self) -> u64 {
        self.local.cluster
    }

    pub fn process_id(&self) -> u64 {
        self.local.process
    }

    /// Returns the longest of the last round trips to the members that respond.
    pub fn longest_round_trip(&self) -> Duration {
        let peers = self.peers.lock();
        let metrics = peers.values().map(|peer| &peer.metrics);
        let active = metrics.filter(|metrics| metrics.active_for().is_some());
        let round_trips = active.map(|metrics| metrics.last_round_trip());
        round_trips.max().unwrap_or_default()
    }

    pub fn collect_metrics(&self, scrape: &mut Scrape) {
        let with_id = |(id, peer): (&MemberId, &Peer)| (*id, peer.metrics.clone());
        let peers: Vec<_> = self.peers.lock().iter().map(with_id).collect();
        peer_metrics::report(scrape, self.local.member, &peers);
    }

    /// Returns a client that opens a connection of its own. Its requests have no headers with IDs,
    /// so whichever process is at the URL answers them.
    pub fn client_without_identity(&self, url: String) -> PeerClient<CallChannel> {
        client_without_identity(self.connect.clone(), url, self.idle_timeout)
    }

    /// Sends a hello request to one of these URLs over a new connection. If all of them fail,
    /// returns the last error.
    pub async fn hello_over_new_connection(
        &self,
        urls: &[String],
    ) -> Result<HelloResponse, Status> {
        let request = hello_request(self.local.cluster, self.local.member);
        let mut last = Status::unavailable("the member has no peer URL");
        for url in urls {
            let mut client = self.client_without_identity(url.clone());
            match client.hello(request.clone()).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => last = status,
            }
        }
        Err(last)
    }

    fn frame_client(
        &self,
        id: MemberId,
        purpose: Purpose,
        urls: &Arc<ArcSwap<Vec<String>>>,
        metrics: &Arc<PeerMetrics>,
    ) -> FrameClient {
        let dialer = PeerDialer {
            purpose,
            connect: self.connect.clone(),
            urls: urls.clone(),
            from: self.local,
            to: id,
            idle_timeout: self.idle_timeout,
        };
        let handler = self.handler.clone();
        let handler = Arc::new(move || handler.get()?.upgrade());
        FrameClient::new(dialer, metrics.clone(), self.runtime.clone(), handler)
    }

    fn client(&self, id: MemberId, channel: &CallChannel, metrics: &Arc<PeerMetrics>) -> Client {
        let identity = PeerHeaders::of_process(self.local, id);
        let channel = MeteredClient {
            inner: channel.clone(),
            metrics: metrics.clone(),
        };
        PeerClient::with_interceptor(channel, identity)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Creates the request with which a member introduces itself. It has the member's IDs and the
/// feature level of this binary.
pub fn hello_request(cluster_id: u64, member_id: MemberId) -> HelloRequest {
    HelloRequest {
        cluster_id,
        member_id: member_id.get(),
        ..HelloRequest::with_level()
    }
}

/// Creates a client whose requests have no headers with the IDs of sender and receiver, for when
/// the ID of the called member is not known yet. Whichever process is at the URL answers.
pub fn client_without_identity(
    connect: Connect,
    url: String,
    idle_timeout: Duration,
) -> PeerClient<CallChannel> {
    let urls = Arc::new(ArcSwap::from_pointee(vec![url]));
    PeerClient::new(CallChannel::new(
        connect,
        urls,
        idle_timeout,
        Handle::current(),
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Instant;

    use tokio::io::{copy, sink};

    use super::*;
    use crate::dial::PeerStream;

    /// A member that receives everything and never responds, not even to a ping.
    fn connect_unresponsive(connections: Arc<AtomicUsize>) -> Connect {
        Arc::new(move |_| {
            let (client, mut server) = tokio::io::duplex(1 << 16);
            connections.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move { copy(&mut server, &mut sink()).await });
            Box::pin(async { Ok(Box::new(client) as Box<dyn PeerStream>) })
        })
    }

    #[tokio::test]
    async fn forgets_removed_members() {
        let (idle_timeout, runtime) = (Duration::from_secs(5), Handle::current());
        let times = LinkTimeouts {
            idle: idle_timeout,
            failover: idle_timeout / 20,
        };
        let local = LocalIds {
            cluster: 1,
            member: MemberId::new(1),
            process: 1,
        };
        let peers = Peers::new(local, connect_unresponsive(Arc::default()), times, runtime);
        for id in [2, 3].map(MemberId::new) {
            peers.links(id, &["http://unreachable".to_owned()]);
        }
        peers.remove(|id| id == MemberId::new(2));
        let remaining: Vec<MemberId> = peers.peers.lock().keys().copied().collect();
        assert_eq!(remaining, [MemberId::new(3)]);
    }

    /// Tests a gRPC connection. Frame connections have the same timeout, but are not tested here.
    #[tokio::test(start_paused = true)]
    async fn a_connection_is_closed_after_the_idle_timeout() {
        for idle_timeout in [60, 240].map(Duration::from_secs) {
            let connections = Arc::new(AtomicUsize::new(0));
            let connect = connect_unresponsive(connections.clone());
            let mut client =
                client_without_identity(connect, "http://unreachable".to_owned(), idle_timeout);
            let (clock, since) = (tokio::time::Instant::now(), Instant::now());
            let result = client.hello(HelloRequest::default()).await;
            assert!(result.is_err(), "no member has responded");
            let took = clock.elapsed();
            assert!(
                took >= idle_timeout / 2 && took <= idle_timeout + Duration::from_secs(1),
                "timed out after {took:?} instead of {idle_timeout:?}"
            );
            assert!(since.elapsed() < idle_timeout, "the clock was not paused");
            assert_eq!(connections.load(Ordering::Relaxed), 1);
        }
    }
}
