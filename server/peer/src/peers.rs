//! Connections to the other members.
//!
//! Two members share four links, so that a long message never delays a short one: the connections `control`
//! (heartbeats, read index, forwarded commands, leases) and `log`, which carry requests in both directions, and over
//! HTTP/2 `calls` (votes) and `bulk` (snapshots), one for each direction. Every request names the cluster, its sender
//! and its receiver. The receiver rejects requests with other ids.

mod connection_monitor;

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use hyper_util::rt::TokioIo;
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::{HelloRequest, HelloResponse};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Status};

use crate::MAX_MESSAGE_BYTES;
use crate::connection::{FrameClient, PeerDialer, Purpose, RequestHandler};
use crate::metered_transport::MeteredClient;
use crate::peer_metrics::{PeerCounters, PeerMetrics};
pub use connection_monitor::CHECK_INTERVAL;

/// Metadata key: the cluster of both members.
pub(crate) const CLUSTER_ID_KEY: &str = "x-metastore-cluster";
/// Metadata key: the member that sends a request to another one.
pub const SENDER_KEY: &str = "x-metastore-from";
/// Metadata key: the member that the request is for.
pub(crate) const RECEIVER_KEY: &str = "x-metastore-to";

/// The idle timeout for snapshots is so many times as long, because a ping waits behind the chunks that are on their way.
const BULK_IDLE_FACTOR: u32 = 6;

/// A byte stream to another member.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}

/// The future of a connection attempt.
pub type PeerStreamFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Opens a byte stream to a peer URL (`http://host:port` or `https://host:port`), with a timeout of its own.
pub type Connect = Arc<dyn Fn(String) -> PeerStreamFuture + Send + Sync>;

/// Connects without TLS.
pub fn plain_tcp() -> Connect {
    Arc::new(|url: String| {
        Box::pin(async move {
            let uri: Uri = url.parse().map_err(io::Error::other)?;
            let host = uri
                .host()
                .unwrap_or_default()
                .trim_start_matches('[')
                .trim_end_matches(']')
                .to_owned();
            let stream =
                tokio::net::TcpStream::connect((host, uri.port_u16().unwrap_or(2380))).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        })
    })
}

/// The gRPC client of another member.
pub type Client = PeerClient<InterceptedService<MeteredClient<Channel>, PeerHeaders>>;

/// The links to one member.
#[derive(Clone)]
pub struct PeerLinks {
    /// Short requests: heartbeats, read index, forwarded commands, leases.
    pub control: FrameClient,
    /// Entries of the log.
    pub log: FrameClient,
    /// Votes and hello requests.
    pub calls: Client,
    /// Snapshots.
    pub bulk: Client,
}

struct Peer {
    urls: Arc<ArcSwap<Vec<String>>>,
    links: PeerLinks,
    metrics: Arc<PeerMetrics>,
}

/// The links to all other members.
pub struct Peers {
    cluster_id: u64,
    member_id: u64,
    connect: Connect,
    idle_timeout: Duration,
    /// How long a response may be missing before another connection is used.
    failover_timeout: Duration,
    runtime: Handle,
    handler: Arc<OnceLock<Weak<dyn RequestHandler>>>,
    peers: Mutex<HashMap<u64, Peer>>,
    /// Notified when a member stops responding.
    pub on_lost: Arc<Notify>,
    leader: Mutex<connection_monitor::LeaderContact>,
}

impl Peers {
    /// `idle_timeout`: how long a connection may receive nothing, not even the response to a ping, before it is closed.
    /// `failover_timeout`: how long a response may be missing before another connection is used. Connections are served
    /// on `runtime`.
    pub fn new(
        cluster_id: u64,
        member_id: u64,
        connect: Connect,
        (idle_timeout, failover_timeout): (Duration, Duration),
        runtime: Handle,
    ) -> Self {
        Self {
            cluster_id,
            member_id,
            connect,
            idle_timeout,
            failover_timeout,
            runtime,
            handler: Arc::default(),
            peers: Mutex::default(),
            on_lost: Arc::default(),
            leader: Mutex::default(),
        }
    }

    /// Sets the handler of the requests that arrive over connections opened by this member. Only the first call has an
    /// effect.
    pub fn set_request_handler(&self, handler: &Arc<impl RequestHandler>) {
        let handler: Arc<dyn RequestHandler> = handler.clone();
        let _ = self.handler.set(Arc::downgrade(&handler));
    }

    /// Returns the links to a member. The first call creates them; `urls` replace the previous ones.
    pub fn links(&self, id: u64, urls: &[String]) -> PeerLinks {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&id) {
            if peer.urls.load().as_slice() != urls {
                peer.urls.store(Arc::new(urls.to_vec()));
            }
            return peer.links.clone();
        }
        let urls = Arc::new(ArcSwap::from_pointee(urls.to_vec()));
        let metrics = Arc::new(PeerMetrics::new(self.on_lost.clone()));
        let links = PeerLinks {
            control: self.frame_client(id, Purpose::Control, &urls, &metrics),
            log: self.frame_client(id, Purpose::Log, &urls, &metrics),
            calls: self.client(id, &urls, &metrics, self.idle_timeout),
            bulk: self.client(id, &urls, &metrics, self.idle_timeout * BULK_IDLE_FACTOR),
        };
        peers.insert(
            id,
            Peer {
                urls,
                links: links.clone(),
                metrics,
            },
        );
        links
    }

    /// Removes the links to members for which `is_removed` returns true, with their metrics.
    pub fn remove(&self, is_removed: impl Fn(u64) -> bool) {
        // `is_removed` is called without the lock, because a caller that has locked the membership may call
        // [`Self::links`].
        let ids: Vec<u64> = self.peers.lock().keys().copied().collect();
        for id in ids.into_iter().filter(|id| is_removed(*id)) {
            self.peers.lock().remove(&id);
        }
    }

    /// Returns the traffic metrics of a member to which there are links.
    pub fn metrics(&self, id: u64) -> Option<Arc<PeerMetrics>> {
        Some(self.peers.lock().get(&id)?.metrics.clone())
    }

    /// Returns how long a member has been responding without interruption; none if it does not respond.
    pub fn active_for(&self, id: u64) -> Option<Duration> {
        self.metrics(id)?.active_for()
    }

    /// Returns the id of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Returns the longest of the last round trips to the members that respond.
    pub fn longest_round_trip(&self) -> Duration {
        let peers = self.peers.lock();
        let metrics = peers.values().map(|peer| &peer.metrics);
        let active = metrics.filter(|metrics| metrics.active_for().is_some());
        let round_trips = active.map(|metrics| metrics.last_round_trip());
        round_trips.max().unwrap_or_default()
    }

    /// Returns the counters of each member, by ascending id.
    pub fn counters(&self) -> Vec<PeerCounters> {
        let peers = self.peers.lock();
        let mut counters: Vec<_> = peers
            .iter()
            .map(|(id, peer)| peer.metrics.read(*id))
            .collect();
        counters.sort_unstable_by_key(|peer| peer.id);
        counters
    }

    /// Sends a hello request to one of these URLs over a new connection. If all of them fail, returns the last error.
    pub async fn hello_over_new_connection(
        &self,
        urls: &[String],
    ) -> Result<HelloResponse, Status> {
        let request = hello_request(self.cluster_id, self.member_id);
        let mut last = Status::unavailable("the member has no peer URL");
        for url in urls {
            let mut client =
                client_without_identity(self.connect.clone(), url.clone(), self.idle_timeout);
            match client.hello(request).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => last = status,
            }
        }
        Err(last)
    }

    fn frame_client(
        &self,
        id: u64,
        purpose: Purpose,
        urls: &Arc<ArcSwap<Vec<String>>>,
        metrics: &Arc<PeerMetrics>,
    ) -> FrameClient {
        let dialer = PeerDialer {
            purpose,
            connect: self.connect.clone(),
            urls: urls.clone(),
            cluster_id: self.cluster_id,
            from: self.member_id,
            to: id,
            idle_timeout: self.idle_timeout,
        };
        let handler = self.handler.clone();
        let handler = Arc::new(move || handler.get()?.upgrade());
        FrameClient::new(dialer, metrics.clone(), self.runtime.clone(), handler)
    }

    fn client(
        &self,
        id: u64,
        urls: &Arc<ArcSwap<Vec<String>>>,
        metrics: &Arc<PeerMetrics>,
        idle_timeout: Duration,
    ) -> Client {
        let identity = PeerHeaders::new(self.cluster_id, self.member_id, id);
        let channel = MeteredClient {
            inner: channel(self.connect.clone(), urls.clone(), idle_timeout),
            metrics: metrics.clone(),
        };
        PeerClient::with_interceptor(channel, identity)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Creates the request with which a member introduces itself.
pub fn hello_request(cluster_id: u64, member_id: u64) -> HelloRequest {
    HelloRequest {
        cluster_id,
        member_id,
        can_count_revisions: true,
    }
}

/// Creates a client for a member whose id is not known yet.
pub fn client_without_identity(
    connect: Connect,
    url: String,
    idle_timeout: Duration,
) -> PeerClient<Channel> {
    let urls = Arc::new(ArcSwap::from_pointee(vec![url]));
    PeerClient::new(channel(connect, urls, idle_timeout))
}

/// Creates a channel to a member, which connects on first use.
pub fn channel(
    connect: Connect,
    urls: Arc<ArcSwap<Vec<String>>>,
    idle_timeout: Duration,
) -> Channel {
    // The connector chooses the address; the endpoint only needs a valid authority.
    Endpoint::from_static("http://peer.metastore")
        .tcp_nodelay(true)
        .connect_timeout(idle_timeout)
        // The ping is sent after a fifth of the time, and its response may take the rest.
        .http2_keep_alive_interval(idle_timeout / 5)
        .keep_alive_timeout(idle_timeout / 5 * 4)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(32 << 20)
        .connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let (connect, urls) = (connect.clone(), urls.load_full());
            async move { first_reachable(&connect, &urls).await.map(TokioIo::new) }
        }))
}

/// Connects to the first of a member's URLs that accepts a connection.
pub(crate) async fn first_reachable(
    connect: &Connect,
    urls: &[String],
) -> io::Result<Box<dyn PeerStream>> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "member has no peer url");
    for url in urls {
        match connect(url.clone()).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Adds the ids of the cluster, the sender and the receiver to each request.
#[derive(Clone)]
pub struct PeerHeaders {
    cluster: MetadataValue<tonic::metadata::Ascii>,
    from: MetadataValue<tonic::metadata::Ascii>,
    to: MetadataValue<tonic::metadata::Ascii>,
}

impl PeerHeaders {
    /// Creates the headers of requests from one member to another.
    pub fn new(cluster_id: u64, from: u64, to: u64) -> Self {
        Self {
            cluster: cluster_id.into(),
            from: from.into(),
            to: to.into(),
        }
    }
}

impl Interceptor for PeerHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER_ID_KEY, self.cluster.clone());
        metadata.insert(SENDER_KEY, self.from.clone());
        metadata.insert(RECEIVER_KEY, self.to.clone());
        Ok(request)
    }
}

/// Rejects requests from other clusters and for other members.
#[derive(Clone)]
pub struct PeerHeaderCheck {
    /// The cluster of this member.
    pub cluster_id: u64,
    /// This member.
    pub member_id: u64,
}

impl PeerHeaderCheck {
    /// Returns why a request with these ids (by metadata key) is rejected; none if it is accepted.
    pub fn mismatch(&self, number: impl Fn(&'static str) -> Option<u64>) -> Option<String> {
        match (number(CLUSTER_ID_KEY), number(RECEIVER_KEY)) {
            (Some(cluster), _) if cluster != self.cluster_id => Some(format!(
                "cluster ID mismatch: {cluster:x} is not {:x}",
                self.cluster_id
            )),
            (_, Some(to)) if to != self.member_id => Some(format!(
                "member ID mismatch: {to:x} is not {:x}",
                self.member_id
            )),
            _ => None,
        }
    }
}

impl Interceptor for PeerHeaderCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata();
        let number = |key| metadata.get(key)?.to_str().ok()?.parse::<u64>().ok();
        match self.mismatch(number) {
            Some(reason) => Err(Status::failed_precondition(reason)),
            None => Ok(request),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Instant;

    use tokio::io::AsyncReadExt;

    use super::*;

    /// A member that receives everything and never responds, not even to a ping.
    fn connect_unresponsive(connections: Arc<AtomicUsize>) -> Connect {
        Arc::new(move |_| {
            let connections = connections.clone();
            Box::pin(async move {
                let (client, mut server) = tokio::io::duplex(1 << 16);
                connections.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(async move {
                    let mut sink = vec![0; 4096];
                    while server.read(&mut sink).await.is_ok_and(|bytes| bytes > 0) {}
                });
                Ok(Box::new(client) as Box<dyn PeerStream>)
            })
        })
    }

    #[tokio::test]
    async fn forgets_removed_members() {
        let (idle_timeout, runtime) = (Duration::from_secs(5), Handle::current());
        let times = (idle_timeout, idle_timeout / 20);
        let peers = Peers::new(1, 1, connect_unresponsive(Arc::default()), times, runtime);
        for id in [2, 3] {
            peers.links(id, &["http://unreachable".to_owned()]);
        }
        peers.remove(|id| id == 2);
        let remaining: Vec<u64> = peers.counters().iter().map(|peer| peer.id).collect();
        assert_eq!(remaining, [3]);
    }

    /// The same holds for the connections of [`crate::connection`].
    #[tokio::test(start_paused = true)]
    async fn a_connection_is_closed_after_the_idle_timeout() {
        for idle_timeout in [60, 240].map(Duration::from_secs) {
            let connections = Arc::new(AtomicUsize::new(0));
            let connect = connect_unresponsive(connections.clone());
            let mut client =
                client_without_identity(connect, "http://unreachable".to_owned(), idle_timeout);
            let (clock, since) = (tokio::time::Instant::now(), Instant::now());
            let result = client.hello(HelloRequest::default()).await;
            assert!(result.is_err(), "no member can have answered");
            let took = clock.elapsed();
            assert!(
                took >= idle_timeout / 2 && took <= idle_timeout + Duration::from_secs(1),
                "given up after {took:?} instead of {idle_timeout:?}"
            );
            assert!(since.elapsed() < idle_timeout, "the clock was not paused");
            assert_eq!(connections.load(Ordering::Relaxed), 1);
        }
    }
}
