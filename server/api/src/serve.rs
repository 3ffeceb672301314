//! Serves connections on the client port: gRPC and HTTP/1.1 and HTTP/2, with or without TLS, on one listener.
//!
//! Guarantees: a connection that sends invalid data, stalls or breaks does not affect others. Idle connections cost
//! only memory. On shutdown no new connections are accepted, requests in progress are finished within a time limit, and
//! then the port is closed. Does not depend on: methods, pages.

pub(crate) mod authority_filter;
mod connection;
mod connection_limit;
mod header_timeout;
mod io;
mod own_wakeups;
mod request_body;
mod requests;
mod write_buffer;

use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client_api::ClientApi;
pub use authority_filter::AuthorityFilter;
use connection::ConnectionContext;
pub use connection_limit::{ConnectionLimit, Limited};
use io::Socket;
pub use io::starts_with_tls;
pub(crate) use request_body::RequestBody;
pub(crate) use requests::cancel_when;

/// Provides the current TLS configuration. It is called for each connection, so certificates can be replaced at any
/// time.
///
/// The configuration must offer `h2` and `http/1.1` in ALPN.
pub trait TlsSource: Send + Sync + 'static {
    /// Returns the configuration for a new connection.
    fn config(&self) -> Arc<ServerConfig>;

    /// Returns the common name of a verified client certificate.
    fn common_name(&self, certificate: &CertificateDer<'_>) -> Option<String>;

    /// Returns whether connections without TLS are accepted too.
    fn accepts_plaintext(&self) -> bool {
        false
    }

    /// Returns the log message for a failed handshake.
    fn handshake_text(&self, error: &std::io::Error) -> String {
        error.to_string()
    }
}

/// A source of connections.
pub enum Listener {
    /// A TCP port.
    Tcp(TcpListener),
    /// A Unix domain socket.
    Unix(UnixListener),
}

/// The protocols of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerRole {
    /// gRPC and all HTTP pages, the default in etcd.
    Both,
    /// Only gRPC, if `--listen-client-http-urls` defines a separate port for the pages.
    Grpc,
    /// Only the HTTP pages.
    Http,
    /// Only `/metrics` and the health pages (`--listen-metrics-urls`).
    Metrics,
}

/// A listener and its configuration.
pub struct ClientListener {
    /// The source of connections.
    pub listener: Listener,
    /// The TLS configuration, if TLS is enabled.
    pub tls: Option<Arc<dyn TlsSource>>,
    /// The supported protocols.
    pub traffic: ListenerRole,
    /// The limit of open connections.
    pub limit: Arc<ConnectionLimit>,
}

/// Limits of connections.
#[derive(Debug, Clone)]
pub struct ConnectionOptions {
    /// Maximum number of concurrent requests and streams on one connection (`--max-concurrent-streams`).
    pub max_concurrent_streams: u32,
    /// Interval of keep-alive pings to an idle client (`--grpc-keepalive-interval`); `None` disables them.
    pub keepalive_interval: Option<Duration>,
    /// Timeout of a keep-alive ping (`--grpc-keepalive-timeout`).
    pub keepalive_timeout: Duration,
    /// Timeout for the first bytes of a client, and for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Maximum time for finishing requests on shutdown.
    pub drain: Duration,
}

/// Runs connections that were upgraded to another protocol. They outlive the task of the HTTP connection, but not the
/// port.
#[derive(Clone)]
pub(crate) struct UpgradedConnections {
    tasks: TaskTracker,
    kill: CancellationToken,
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

impl Default for ConnectionOptions {
    /// The defaults of etcd.
    fn default() -> Self {
        Self {
            max_concurrent_streams: u32::MAX,
            keepalive_interval: Some(Duration::from_secs(2 * 3600)),
            keepalive_timeout: Duration::from_secs(20),
            handshake_timeout: Duration::from_secs(120),
            drain: Duration::from_millis(500),
        }
    }
}

impl ClientListener {
    /// Serves the API until `stop` is cancelled. Then it cancels all streams, finishes the requests in progress and
    /// returns. The listener is closed before.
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
        api.stop_streams();
        tasks.close();
        if tokio::time::timeout(options.drain, tasks.wait())
            .await
            .is_err()
        {
            kill.cancel();
            tasks.wait().await;
        }
    }
}

/// Serves one connection that the caller has accepted, without TLS, until it is closed. All protocols are supported.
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
                // The connection may already be closed, which its first use will detect.
                let _ = stream.set_nodelay(true);
                Socket::Tcp(stream)
            }),
            Self::Unix(listener) => listener
                .poll_accept(context)
                .map_ok(|(stream, _)| Socket::Unix(stream)),
        }
    }
}
