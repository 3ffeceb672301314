//! The connections of a client to the members.
//!
//! As users configure it, a client knows the addresses of all members, also of those that are added later. If a member
//! does not accept connections, the client connects to another one.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use etcd_client::Client;
use hyper_util::rt::TokioIo;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Response, Status};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use crate::address::{Address, CLIENTS};
use crate::member::client_url;
use crate::network::{Network, Stream};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The highest address of a member.
const MAX_ADDRESS: Address = 9;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection is closed if nothing is received for both durations. Clients of etcd usually wait longer.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time, a client sends its request to another member.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after an error.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A connection to one member, which is opened for the first request, and again after it was lost.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    id: Arc<AtomicU64>,
}

impl Connection {
    /// Creates a connection to the first of `addresses` that accepts it.
    pub(crate) fn new(network: &Network, addresses: Vec<Address>) -> Self {
        let (network, id) = (network.clone(), Arc::new(AtomicU64::new(0)));
        let opened = id.clone();
        let connector = tower::service_fn(move |_: Uri| {
            opened.store(rand::random(), Relaxed);
            let (network, addresses) = (network.clone(), addresses.clone());
            async move { open(&network, &addresses).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://member")
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        Self {
            channel: endpoint.connect_with_connector_lazy(connector),
            id,
        }
    }

    /// Returns a random number that changes each time the connection is opened.
    pub(crate) fn id(&self) -> u64 {
        self.id.load(Relaxed)
    }
}

/// The connections of a client. A clone shares them.
#[derive(Clone)]
pub(crate) struct Endpoints {
    /// Each one prefers another member.
    connections: Vec<Connection>,
    next: Arc<AtomicUsize>,
}

impl Endpoints {
    /// Creates connections to the members of a cluster that has `members` at first.
    pub(crate) fn new(network: &Network, members: usize) -> Self {
        let connections = (0..members).map(|preferred| {
            let mut addresses: Vec<Address> = (1..=MAX_ADDRESS).collect();
            addresses.rotate_left(preferred);
            Connection::new(network, addresses)
        });
        Self {
            connections: connections.collect(),
            next: Arc::new(AtomicUsize::new(rand::random_range(0..members))),
        }
    }

    /// Returns all connections.
    pub(crate) fn channels(&self) -> impl Iterator<Item = Channel> {
        let connections = self.connections.iter();
        connections.map(|connection| connection.channel.clone())
    }

    pub(crate) fn connection(&self) -> &Connection {
        let next = self.next.fetch_add(1, Relaxed);
        &self.connections[next % self.connections.len()]
    }

    /// Returns the next connection.
    pub(crate) fn channel(&self) -> Channel {
        self.connection().channel.clone()
    }

    /// Sends a request to one member. It can be executed even if there is no response.
    pub(crate) async fn send<T, F>(&self, call: impl FnOnce(Channel) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        wait_response(call(self.channel())).await
    }

    /// Sends a request to one member after another until one executes it. Returns an error if each member would return
    /// it.
    pub(crate) async fn send_until_executed<T, F>(
        &self,
        call: impl Fn(Channel) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        loop {
            match wait_response(call(self.channel())).await {
                Err(status) if is_transient(&status) => sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Returns a client of the crate `etcd-client`, which sends each request to the next member.
    pub(crate) async fn etcd_client(&self) -> Result<Client, etcd_client::Error> {
        let endpoints = self.clone();
        let balance = move |request: http::Request<tonic::body::Body>| {
            let channel = endpoints.channel();
            async move { channel.oneshot(request).await.map_err(BoxError::from) }
        };
        let channel = BoxCloneSyncService::new(tower::service_fn(balance));
        Client::from_channel(etcd_client::Channel::Custom(channel), None).await
    }
}

async fn wait_response<T>(
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match timeout(REQUEST_TIMEOUT, response).await {
        Ok(response) => response.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("a member does not respond")),
    }
}

/// Returns whether another member can execute the request, or the same one later.
fn is_transient(status: &Status) -> bool {
    match status.code() {
        Code::InvalidArgument | Code::OutOfRange | Code::NotFound => false,
        Code::FailedPrecondition => status.message().ends_with("not supported for learner"),
        _ => true,
    }
}

async fn open(network: &Network, addresses: &[Address]) -> io::Result<Stream> {
    let mut opened = Err(io::Error::from(ErrorKind::ConnectionRefused));
    for address in addresses {
        let url = client_url(*address);
        let connecting = timeout(CONNECT_TIMEOUT, network.connect(CLIENTS, &url));
        opened = match connecting.await {
            Ok(opened) => opened,
            Err(_) => Err(ErrorKind::TimedOut.into()),
        };
        if opened.is_ok() {
            break;
        }
    }
    opened
}
