//! Accepts the connections of clients. The server calls [`ClientListener::serve`] once for each of
//! its client URLs. One listener can serve gRPC, HTTP/1.1 and HTTP/2, with or without TLS.
//!
//! Guarantees: a connection that sends invalid data, stalls or breaks does not affect others. Idle
//! connections cost only memory. On shutdown no new connections are accepted, requests in progress
//! are finished within a time limit, and then the port is closed.

mod connection;
mod settings;

use std::sync::Arc;
use std::task::{Context, Poll};

use metastore_transport::connection_limit::ConnectionLimit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client_api::ClientApi;
use crate::connection::{Socket, UpgradedConnections};
use connection::ConnectionContext;
pub use settings::{ConnectionOptions, ListenerRole, TlsSource};

/// A bound socket.
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// A port for clients, and how it is served.
pub struct ClientListener {
    pub listener: Listener,
    pub tls: Option<Arc<dyn TlsSource>>,
    /// The protocols and endpoints that this port serves.
    pub traffic: ListenerRole,
    /// Limits the number of open connections.
    pub limit: Arc<ConnectionLimit>,
}

impl ClientListener {
    /// Serves the API until `stop` is cancelled. Then this function closes the listener, cancels
    /// the streams that have no end of their own, waits a limited time for the requests in
    /// progress, and returns.
    pub async fn serve(
        self,
        api: Arc<ClientApi>,
        options: ConnectionOptions,
        stop: CancellationToken,
    ) {
        let Self {
            listener,
            tls,
            traffic,
            limit,
        } = self;
        let tasks = TaskTracker::new();
        let kill = CancellationToken::new();
        let shared = Arc::new(ConnectionContext {
            options: options.clone(),
            api: api.clone(),
            tls,
            traffic,
            stop: stop.clone(),
            kill: kill.clone(),
            upgrades: UpgradedConnections {
                tasks: tasks.clone(),
                kill: kill.clone(),
            },
        });

        loop {
            let socket = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                socket = limit.accept(|context| listener.poll_accept(context)) => socket,
            };
            drop(tasks.spawn(shared.clone().serve(socket)));
        }

        drop(listener);
        api.interceptor.stop_streams();
        tasks.close();

        // Requests in progress get more time if a large response or a snapshot is being sent.
        let drain = if api.exporter.responses.is_used() {
            options.transfer_drain
        } else {
            options.drain
        };
        if tokio::time::timeout(drain, tasks.wait()).await.is_err() {
            kill.cancel();
            tasks.wait().await;
        }
    }
}

/// Serves one connection that the caller has accepted, until it is closed. The connection has no
/// TLS, and may use gRPC and all HTTP endpoints. Tests and the simulation use this.
pub async fn serve_stream<S>(api: Arc<ClientApi>, options: ConnectionOptions, stream: S)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let kill = CancellationToken::new();
    let context = Arc::new(ConnectionContext {
        options,
        api,
        tls: None,
        traffic: ListenerRole::Both,
        stop: CancellationToken::new(),
        kill: kill.clone(),
        upgrades: UpgradedConnections {
            tasks: TaskTracker::new(),
            kill,
        },
    });

    context.serve_stream(stream).await;
}

impl Listener {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<std::io::Result<Socket>> {
        match self {
            Self::Tcp(listener) => listener.poll_accept(context).map_ok(|(stream, _)| {
                // This fails if the connection is already closed, which its first use will detect.
                let _ = stream.set_nodelay(true);
                Socket::Tcp(stream)
            }),
            Self::Unix(listener) => listener
                .poll_accept(context)
                .map_ok(|(stream, _)| Socket::Unix(stream)),
        }
    }
}
