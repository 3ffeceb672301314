//! The network between members of one process, with its faults.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use metastore_member_id::MemberId;
use metastore_raft::{Connect, PeerStream, Routes};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Bytes that a slow connection carries in one direction: enough for heartbeats during half a minute, but not for a
/// long message.
const SLOW_CONNECTION_BYTES: usize = 64 << 10;

/// The addresses of the members.
#[derive(Clone)]
pub(crate) struct Network {
    ports: Arc<Mutex<HashMap<MemberId, Port>>>,
    runtime: Handle,
}

#[derive(Clone)]
struct Port {
    network_link: NetworkLink,
    routes: Routes,
    runtime: Handle,
}

/// The connections of one member share this state.
#[derive(Clone)]
pub(crate) struct NetworkLink {
    id: MemberId,
    faults: Arc<watch::Sender<Faults>>,
}

#[derive(Default)]
struct Faults {
    is_disconnected: bool,
    /// Only the connections to these members are interrupted.
    disconnected: BTreeSet<MemberId>,
    is_slow: bool,
    cuts_long_message: bool,
}

impl Faults {
    fn disconnects(&self, other: MemberId) -> bool {
        self.is_disconnected || self.disconnected.contains(&other)
    }
}

impl NetworkLink {
    pub(crate) fn new(id: MemberId) -> Self {
        let faults = Arc::default();
        Self { id, faults }
    }

    pub(crate) fn id(&self) -> MemberId {
        self.id
    }

    pub(crate) fn disconnect(&self) {
        self.faults
            .send_modify(|faults| faults.is_disconnected = true);
    }

    /// Interrupts the connections to another member, in both directions.
    pub(crate) fn disconnect_from(&self, other: MemberId) {
        self.faults.send_modify(|faults| {
            faults.disconnected.insert(other);
        });
    }

    /// Restores the connections to all members that were interrupted with [`Self::disconnect_from`].
    pub(crate) fn reconnect(&self) {
        self.faults
            .send_modify(|faults| faults.disconnected.clear());
    }

    /// A slow connection stops after it has carried [`SLOW_CONNECTION_BYTES`], and continues when it is fast again.
    pub(crate) fn set_slow(&self, is_slow: bool) {
        self.faults.send_modify(|faults| faults.is_slow = is_slow);
    }

    /// Closes the next connection that carries more than [`SLOW_CONNECTION_BYTES`], and resolves then.
    pub(crate) async fn cut_long_message(&self) {
        self.faults
            .send_modify(|faults| faults.cuts_long_message = true);
        self.wait(|faults| !faults.cuts_long_message).await;
    }

    async fn wait(&self, condition: impl FnMut(&Faults) -> bool) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.faults.subscribe().wait_for(condition).await;
    }
}

/// The states of the two members of a connection.
struct ConnectionLinks([NetworkLink; 2]);

impl ConnectionLinks {
    fn is_disconnected(&self) -> bool {
        let [a, b] = &self.0;
        a.faults.borrow().disconnects(b.id) || b.faults.borrow().disconnects(a.id)
    }

    async fn wait_disconnected(&self) {
        let [a, b] = &self.0;
        tokio::select! {
            () = a.wait(|faults| faults.disconnects(b.id)) => {}
            () = b.wait(|faults| faults.disconnects(a.id)) => {}
        }
    }

    fn take_cut(&self) -> bool {
        let take = |faults: &mut Faults| std::mem::take(&mut faults.cuts_long_message);
        self.0.iter().any(|link| link.faults.send_if_modified(take))
    }

    async fn wait_fast(&self) {
        for network_link in &self.0 {
            network_link.wait(|faults| !faults.is_slow).await;
        }
    }
}

impl Network {
    pub(crate) fn new() -> Self {
        Self {
            ports: Arc::default(),
            runtime: Handle::current(),
        }
    }

    /// Makes the members of `other` reachable from here, but not the reverse.
    pub(crate) fn reaches(&self, other: &Self) {
        let ports = other.ports.lock().clone();
        self.ports.lock().extend(ports);
    }

    /// Makes the member of `network_link` reachable; its service runs on `runtime`.
    pub(crate) fn serve(&self, network_link: NetworkLink, routes: Routes, runtime: Handle) {
        let id = network_link.id;
        let port = Port {
            network_link,
            routes,
            runtime,
        };
        self.ports.lock().insert(id, port);
    }

    /// Refuses new connections to a member. Open ones continue.
    pub(crate) fn close_port(&self, id: MemberId) {
        self.ports.lock().remove(&id);
    }

    /// Returns the connector of the member of `network_link`. A member's URL ends with its id.
    pub(crate) fn connect(&self, network_link: NetworkLink) -> Connect {
        let network = self.clone();
        Arc::new(move |url: String| {
            let stream = network.open(&network_link, &url);
            Box::pin(async move { stream })
        })
    }

    fn open(&self, network_link: &NetworkLink, url: &str) -> io::Result<Box<dyn PeerStream>> {
        let id = url
            .rsplit('/')
            .next()
            .and_then(|id| id.parse().ok())
            .map(MemberId::new);
        let port = id.and_then(|id| self.ports.lock().get(&id).cloned());
        let port = port.ok_or(io::ErrorKind::ConnectionRefused)?;
        let links = ConnectionLinks([network_link.clone(), port.network_link]);
        if links.is_disconnected() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (client, from) = duplex(1 << 16);
        let (to, server) = duplex(1 << 16);
        let service = TowerToHyperService::new(port.routes.into_axum_router());
        port.runtime.spawn(async move {
            let builder = auto::Builder::new(TokioExecutor::new());
            let connection = builder.serve_connection_with_upgrades(TokioIo::new(server), service);
            // An interrupted connection ends with an error.
            let _ = connection.await;
        });
        self.runtime.spawn(carry(from, to, links));
        Ok(Box::new(client))
    }
}

/// Copies bytes in both directions until the connection is interrupted. Later bytes are lost.
async fn carry(from: DuplexStream, to: DuplexStream, links: ConnectionLinks) {
    let ((from_read, from_write), (to_read, to_write)) = (split(from), split(to));
    tokio::select! {
        () = links.wait_disconnected() => {}
        _ = one_way(from_read, to_write, &links) => {}
        _ = one_way(to_read, from_write, &links) => {}
    }
}

async fn one_way(
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
    links: &ConnectionLinks,
) -> io::Result<()> {
    let mut bytes = vec![0; 1 << 16];
    let mut transferred = 0;
    loop {
        let count = from.read(&mut bytes).await?;
        if count == 0 || links.is_disconnected() {
            return Ok(());
        }
        transferred += count;
        if transferred > SLOW_CONNECTION_BYTES {
            if links.take_cut() {
                return Ok(());
            }
            links.wait_fast().await;
        }
        to.write_all(&bytes[..count]).await?;
    }
}
