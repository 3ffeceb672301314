//! The building blocks that a client's connection needs around hyper, whatever its requests mean:
//! the socket, its buffers and timeouts, and the executor of its requests.
//!
//! The module `serve` assembles them for each connection that it accepts.

mod header_timeout;
mod keepalive_timer;
mod own_wakeups;
mod ping_pacer;
mod read_ahead;
mod request_body;
mod requests;
mod socket;
mod state;
mod write_buffer;

use std::sync::Arc;

use metastore_grpc::Windows;
use metastore_transport::http2::FlowControl;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) use header_timeout::{HEADER_READ_TIMEOUT, HeaderTimer};
pub(crate) use keepalive_timer::KeepaliveTimer;
pub(crate) use ping_pacer::PingPacer;
pub(crate) use read_ahead::ReadAhead;
pub(crate) use request_body::RequestBody;
pub(crate) use requests::{ConnectionEvent, RequestExecutor, cancel_when};
pub(crate) use socket::Socket;
pub(crate) use state::ConnectionState;
pub(crate) use write_buffer::buffer_writes;

/// The flow-control windows of HTTP/2 on the client port. The budget for requests needs them to
/// estimate how much data a client can send that the server has not read yet.
pub(crate) const REQUEST_WINDOWS: Windows = Windows {
    stream_bytes: FlowControl::CLIENT_REQUESTS.stream_window as usize,
    connection_bytes: FlowControl::CLIENT_REQUESTS.connection_window as usize,
};

/// What the HTTP endpoints and the JSON gateway know about the connection of a request.
pub(crate) struct ConnectionInfo<'a> {
    /// Whether the connection uses TLS.
    pub(crate) secure: bool,
    /// The common name of the verified client certificate.
    pub(crate) client: Option<&'a Arc<str>>,
    pub(crate) state: Arc<ConnectionState>,
    /// Runs the connection after it has been upgraded to another protocol.
    pub(crate) upgrades: &'a UpgradedConnections,
}

/// Runs connections that were upgraded to another protocol, that is, to WebSocket. Such a
/// connection outlives the task of its HTTP connection, but ends when the port is closed.
#[derive(Clone)]
pub(crate) struct UpgradedConnections {
    pub(crate) tasks: TaskTracker,
    /// The token that is cancelled when the port closes its remaining connections.
    pub(crate) kill: CancellationToken,
}

impl UpgradedConnections {
    /// Runs `connection` until it ends or the port is closed.
    pub(crate) fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let kill = self.kill.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = kill.cancelled() => {}
                () = requests::run_cancellable(connection) => {}
            }
        });
    }
}
