//! The options of a member that waits in a switch, and the state that its tasks share. The loop in
//! `wait.rs` updates that state after each round of probes, and the client ports read it to forward
//! requests.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::dial::Dialer;
use metastore_transport::http2::ListenerSettings;
use metastore_transport::url::Url;
use tokio::sync::watch;

use crate::decision::Peers;
use crate::guards::Guards;
use crate::record::WaitRecord;

pub struct Options {
    /// Connects to peer ports.
    pub peer_dialer: Dialer,
    /// Connects to the client ports of etcd, with the certificate of this member's client port.
    pub client_dialer: Dialer,
    /// The URLs at which this member listens for clients.
    pub client_urls: Vec<Url>,
    /// The limit of connections for those ports. It leaves room for one connection to etcd for each
    /// client.
    pub client_limit: Arc<ConnectionLimit>,
    pub http2: ListenerSettings,
    pub guards: Guards,
    /// The name of the storage engine.
    pub engine: &'static str,
}

/// A member that waits until a majority runs MetaStore. The other files of this crate add its
/// methods.
pub struct WaitingMember {
    pub(crate) options: Options,
    pub(crate) view: watch::Sender<ClusterView>,
    /// A counter that selects the etcd member for the next connection, so that all get their turn.
    pub(crate) next_upstream: AtomicUsize,
}

/// What the last round of probes has found. In a round, the member asks the peer port of each other
/// member what runs there.
#[derive(Debug)]
pub(crate) struct ClusterView {
    /// What the member stores about its import and about the other members.
    pub(crate) record: WaitRecord,
    /// What runs at the peer port of each member that has answered.
    pub(crate) peers: Peers,
    pub(crate) access: AnonymousAccess,
    /// Whether the client ports accept connections. That becomes true once there has been an etcd
    /// to forward to, and `access` has been checked with it.
    pub(crate) accepts_clients: bool,
}

/// Whether etcd serves requests without a user on a connection with this member's certificate. Only
/// then can the member terminate the TLS of its clients; otherwise it passes TLS on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AnonymousAccess {
    /// No etcd has answered over TLS, perhaps because it does not accept the certificate.
    Unknown,
    Allowed,
    /// Authentication is enabled, or has been during the wait.
    Denied,
}

impl WaitingMember {
    pub fn new(record: WaitRecord, options: Options) -> Arc<Self> {
        let view = ClusterView {
            record,
            peers: Peers::new(),
            access: AnonymousAccess::Unknown,
            accepts_clients: false,
        };
        Arc::new(Self {
            options,
            view: watch::Sender::new(view),
            next_upstream: AtomicUsize::new(0),
        })
    }

    pub(crate) fn record(&self) -> WaitRecord {
        self.view.borrow().record.clone()
    }

    pub(crate) fn access(&self) -> AnonymousAccess {
        self.view.borrow().access
    }
}
