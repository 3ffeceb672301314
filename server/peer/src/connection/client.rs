//! [`FrameClient`], with which raft sends requests to one other member. The client uses whichever
//! frame connection between the two members works, and opens one if there is none.
//!
//! A connection carries requests in both directions, so the member can be reached as long as either
//! of the two can open a connection to the other.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use futures::FutureExt;
use metastore_member_id::MemberId;
use parking_lot::Mutex;
use prost::Message;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::frame::Kind;
use super::requests::OpenConnection;
use super::responder::RequestHandler;
use super::response::{CallError, decode};
use super::selector::{ConnectFuture, ConnectionSelector, Contact};
use super::task::ConnectionTask;
use super::upgrade::{PeerDialer, Purpose, UpgradeRejected};
use crate::peer_metrics::PeerMetrics;

/// A note that a connection with another member was established. raft collects these notes for its
/// log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NewConnection {
    pub member: MemberId,
    pub purpose: Purpose,
    pub opener: Opener,
}

/// Which of the two members has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Opener {
    Local,
    Remote,
}

/// A function that returns the handler for the requests that arrive over connections which this
/// member has opened. It returns `None` before this member can handle requests.
pub(crate) type FindHandler = Arc<dyn Fn() -> Option<Arc<dyn RequestHandler>> + Send + Sync>;

/// Sends requests to one member, and opens a connection when there is none. All clones share the
/// same connections.
#[derive(Clone)]
pub struct FrameClient(Arc<ClientInner>);

struct ClientInner {
    dialer: PeerDialer,
    metrics: Arc<PeerMetrics>,
    runtime: Handle,
    handler: FindHandler,
    /// Keeps the connection that this member has opened and the one that it has accepted, and
    /// chooses between them.
    selector: Mutex<ConnectionSelector>,
    /// Notified when the other member has opened a connection.
    accepted: Notify,
    new_connections: Mutex<BTreeSet<NewConnection>>,
}

impl ClientInner {
    fn record_connection(&self, opener: Opener) {
        self.new_connections.lock().insert(NewConnection {
            member: self.dialer.to,
            purpose: self.dialer.purpose,
            opener,
        });
    }
}

impl FrameClient {
    /// Creates a client, without connecting yet. The tasks of its connections run on `runtime`.
    pub(crate) fn new(
        dialer: PeerDialer,
        metrics: Arc<PeerMetrics>,
        runtime: Handle,
        handler: FindHandler,
    ) -> Self {
        Self(Arc::new(ClientInner {
            dialer,
            metrics,
            runtime,
            handler,
            selector: Mutex::default(),
            accepted: Notify::new(),
            new_connections: Mutex::default(),
        }))
    }

    /// Sends one request, and waits for its response.
    pub async fn call<A: Message + Default>(
        &self,
        kind: Kind,
        request: &impl Message,
    ) -> Result<A, CallError> {
        let response = self.connection().await?.send_request(kind, request).await?;
        decode(response)
    }

    /// Tries a new connection, and returns why the process at the member's peer URLs rejects it.
    /// Returns `None` if that process accepts it or is unreachable.
    pub async fn rejection_reason(&self) -> Option<String> {
        // `false` tells the other member to send no requests over this connection.
        let error = self.0.dialer.connect(false).await.err()?;
        let is_rejected = error.get_ref()?.is::<UpgradeRejected>();
        is_rejected.then(|| error.to_string())
    }

    /// Returns whether the member responds to a ping over a connection that is already open. The
    /// call waits until it does, or until all open connections have ended.
    pub async fn is_responding(&self) -> bool {
        loop {
            let Some(connection) = self.0.selector.lock().preferred().cloned() else {
                return false;
            };
            match connection.send_request(Kind::Ping, &()).await {
                Ok(_) => return true,
                Err(CallError::Lost) => {}
                Err(_) => return false,
            }
        }
    }

    /// Fails the requests that wait for a response, and the append session, with
    /// [`CallError::Lost`].
    pub fn abandon_requests(&self) {
        self.0.selector.lock().abandon_requests();
    }

    /// Returns whether there is a connection, whichever member has opened it.
    pub fn is_open(&self) -> bool {
        self.0.selector.lock().preferred().is_some()
    }

    /// Returns the preferred connection. If there is none, this starts to open one, and waits for
    /// the first that either member opens.
    pub(crate) async fn connection(&self) -> Result<Arc<OpenConnection>, CallError> {
        if let Some(connection) = self.0.selector.lock().preferred() {
            return Ok(connection.clone());
        }

        // Subscribe before the second look, so that no connection that is accepted meanwhile is
        // missed.
        let accepted = self.0.accepted.notified();
        let opening = {
            let mut selector = self.0.selector.lock();
            if let Some(connection) = selector.preferred() {
                return Ok(connection.clone());
            }
            selector.connect(|| self.start_connecting())
        };

        tokio::select! {
            opened = opening => opened.map_err(CallError::NotSent),
            () = accepted => {
                let connection = self.0.selector.lock().preferred().cloned();
                connection.ok_or_else(CallError::not_connected)
            }
        }
    }

    /// Adds a connection that the other member has opened, and on which it responds to requests.
    pub(crate) fn accept(&self, connection: Arc<OpenConnection>) {
        // `true`: each frame on this connection shows that the member is active.
        connection.set_metrics(self.0.metrics.clone(), true);
        self.0.selector.lock().accept(connection);
        self.0.accepted.notify_waiters();
        self.0.record_connection(Opener::Remote);
    }

    /// Returns the connections that have been established since the previous call.
    pub(crate) fn take_new_connections(&self) -> BTreeSet<NewConnection> {
        std::mem::take(&mut self.0.new_connections.lock())
    }

    /// Sends a ping over a connection that this member has opened, or opens one.
    pub(crate) fn ping_or_connect(&self) {
        self.0
            .selector
            .lock()
            .ping_or_connect(|| self.start_connecting());
    }

    /// Returns whether a connection opened by this member is still in use.
    pub(crate) fn has_opened(&self) -> bool {
        self.0.selector.lock().has_opened()
    }

    /// Checks what has arrived since the previous check; the connection monitor calls this
    /// regularly. A connection on which a request has had no response for `limit` checks is not
    /// used as long as another one works. The check may send pings, fail the requests on such a
    /// connection, and open a new one.
    pub(crate) fn check(&self, limit: u32) -> Contact {
        self.0
            .selector
            .lock()
            .check(limit, || self.start_connecting())
    }

    /// Starts a task that opens a connection, and reports the result to the selector.
    fn start_connecting(&self) -> ConnectFuture {
        let inner = self.0.clone();
        let connecting = self.0.runtime.spawn(async move {
            let handler = (inner.handler)();
            // This member offers to answer requests over the connection only if it has a handler.
            let connection = inner.dialer.connect(handler.is_some()).await;
            let connection = connection.map(|(stream, read)| {
                let task = ConnectionTask::for_outgoing(
                    inner.dialer.to,
                    stream,
                    read,
                    handler,
                    inner.dialer.idle_timeout,
                );
                let connection = task.connection().clone();
                // `true`: each frame on this connection shows that the member is active.
                connection.set_metrics(inner.metrics.clone(), true);
                inner.runtime.spawn(task.run());
                inner.record_connection(Opener::Local);
                connection
            });

            let connection = connection.map_err(|error| {
                // The member is still reachable if it has opened a connection itself.
                if inner.selector.lock().preferred().is_none() {
                    inner.metrics.mark_unreachable();
                }
                Arc::new(error)
            });
            inner.selector.lock().finish_connecting(&connection);
            connection
        });

        let connecting = async move {
            let connection = connecting.await;
            connection.unwrap_or_else(|join_error| Err(Arc::new(io::Error::other(join_error))))
        };
        connecting.boxed().shared()
    }
}
