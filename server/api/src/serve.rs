//! Accepts the connections of clients. The server calls [`ClientListener::serve`] once for each of
//! its client URLs. One listener can serve gRPC, HTTP/1.1 and HTTP/2, with or without TLS.
//!
//! Guarantees: a connection that sends invalid data, stalls or breaks does not affect others. Idle
//! connections cost only memory. On shutdown no new connections are accepted, requests in progress
//! are finished within a time limit, and then the port is closed.

mod connection;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use metastore_transport::connection_limit::ConnectionLimit;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client_api::ClientApi;
use crate::connection::{Socket, UpgradedConnections};
use connection::ConnectionContext;

/// Provides the current TLS configuration. The listener asks for it for each connection, so
/// certificates can be replaced at any time.
///
/// The configuration must offer `h2` and `http/1.1` in ALPN.
pub trait TlsSource: Send + Sync + 'static {
    fn config(&self) -> Arc<ServerConfig>;

    /// Returns the common name of a verified client certificate.
    fn common_name(&self, certificate: &CertificateDer<'_>) -> Option<String>;

    /// Returns whether the port also accepts connections without TLS.
    fn accepts_plaintext(&self) -> bool {
        false
    }

    /// Returns the log message for a failed handshake.
    fn handshake_text(&self, error: &std::io::Error) -> String {
        error.to_string()
    }
}

/// A bound socket.
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// The protocols of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerRole {
    /// gRPC and all HTTP endpoints, the default in etcd.
    Both,
    /// Only gRPC, if `--listen-client-http-urls` defines a separate port for the endpoints.
    Grpc,
    /// Only the HTTP endpoints (`--listen-client-http-urls`).
    Http,
    /// Only `/metrics` and the health endpoints (`--listen-metrics-urls`).
    Metrics,
}

/// A port for clients, and how it is served.
pub struct ClientListener {
    pub listener: Listener,
    pub tls: Option<Arc<dyn TlsSource>>,
    pub traffic: ListenerRole,
    /// Limits the number of open connections.
    pub limit: Arc<ConnectionLimit>,
}

#[derive(Debug, Clone)]
pub struct ConnectionOptions {
    /// Maximum number of concurrent requests and streams on one connection
    /// (`--max-concurrent-streams`).
    pub max_concurrent_streams: u32,
    /// Interval of keep-alive pings to an idle client (`--grpc-keepalive-interval`); `None`
    /// disables them.
    pub keepalive_interval: Option<Duration>,
    /// Timeout of a keep-alive ping (`--grpc-keepalive-timeout`).
    pub keepalive_timeout: Duration,
    /// Maximum time for finishing requests on shutdown.
    pub drain: Duration,
    /// The time that replaces `drain` if large responses or snapshots are being sent.
    pub transfer_drain: Duration,
}

impl Default for ConnectionOptions {
    /// Returns the defaults of etcd.
    fn default() -> Self {
        Self {
            max_concurrent_streams: u32::MAX,
            keepalive_interval: Some(Duration::from_secs(2 * 3600)),
            keepalive_timeout: Duration::from_secs(20),
            drain: Duration::from_millis(500),
            transfer_drain: Duration::from_secs(7),
        }
    }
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
