//! The settings that apply to all connections of one client port: its TLS, its protocols, and its
//! limits and timeouts. The server derives them from its flags, and passes them to the listener.

use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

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
