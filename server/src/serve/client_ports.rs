//! Serves the ports for clients, with gRPC, HTTP and the JSON gateway, and the ports for metrics.
//! The module `member` binds these ports early in the start, and calls [`serve_clients`] once the
//! node runs. This module also translates the configuration into the options of the client API.

use std::sync::Arc;
use std::time::Duration;

use metastore_api::{
    AccessControl, ClientApi, ClientListener, ConnectionOptions, Feature, Listener, ListenerRole,
    TlsSource, TokenProvider,
};
use metastore_node::Node;
use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::listen::{self, BoundListener, BoundSocket, SocketFileGuard};
use metastore_transport::tls::{self, ServerTls};
use metastore_transport::url::{self, Url};
use rustls_pki_types::CertificateDer;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::config::{AuthToken, Config};
use crate::file_budget::FileBudget;
use crate::flag::feature_gates::{GATES, GATES_OF_3_8, Gate};
use crate::flag::redaction::redact_arguments;
use crate::init_daemon;
use crate::jwt::{self, Jwt};
use crate::profiles::ProcessProfiler;
use crate::trace_export::TraceExporter;

/// The time in which a client must read one MiB of a large response or a snapshot, as long as other
/// requests wait for the memory of that response.
const RESPONSE_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The ports that are bound but not served yet. As with etcd, clients can connect before the member
/// is ready, and wait until it serves them.
pub(super) struct BoundPorts {
    pub(super) metrics: Vec<BoundListener>,
    pub(super) client: Vec<BoundListener>,
    pub(super) client_http: Vec<BoundListener>,
}

impl BoundPorts {
    /// Binds all ports. This happens early, so that a port that is in use prevents the start before
    /// the member joins a cluster.
    pub(super) fn open(config: &Config) -> Result<Self, listen::Error> {
        let open = |urls: &[Url]| listen::bind_all(urls, config.listen.reuse_port);
        Ok(Self {
            metrics: open(&config.listen.metrics)?,
            client: open(&config.listen.client)?,
            client_http: open(&config.listen.client_http)?,
        })
    }
}

/// Serves the ports until `stop` is cancelled. The metrics ports are served at once, so that a
/// member can be monitored while it waits for the others. The client ports are served as soon as
/// the member is ready.
pub(super) async fn serve_clients(
    config: &Config,
    bound_ports: BoundPorts,
    node: &Node,
    tokens: TokenProvider,
    tls: Option<Arc<ServerTls>>,
    files: &FileBudget,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let trace_exporter = config
        .tracing
        .as_ref()
        .map(TraceExporter::open)
        .transpose()?;
    let options = client_api_options(config, tokens, trace_exporter.as_ref());
    let client_api = ClientApi::new(node.clone(), options);

    let resizing = super::memory::follow_limit(config.memory, node.clone(), client_api.clone());
    let _resizing = AbortOnDropHandle::new(tokio::spawn(resizing));

    let mut ports = JoinSet::new();
    let mut serve = |listeners: Vec<BoundListener>, traffic| {
        for opened in listeners {
            let tls = if opened.accepts_tls() {
                tls.clone()
            } else {
                None
            };
            let urls = opened.urls.clone();
            let limit = match traffic {
                ListenerRole::Metrics => &files.metrics,
                _ => &files.clients,
            };
            let (port, file) = port(opened, tls, traffic, limit.clone());
            let serving = port.serve(client_api.clone(), connections(config), stop.clone());
            ports.spawn(async move {
                serving.await;
                drop(file);
            });
            for url in &urls {
                log_serving(url, traffic);
            }
        }
    };

    serve(bound_ports.metrics, ListenerRole::Metrics);
    let advertised = url::to_strings(&config.advertise.client);
    stop.run_until_cancelled(node.wait_ready(&config.name, &advertised))
        .await;

    // If HTTP has ports of its own, the ordinary client ports serve only gRPC.
    let client_role = if bound_ports.client_http.is_empty() {
        ListenerRole::Both
    } else {
        ListenerRole::Grpc
    };
    // A member that has failed during the wait may have wrong data, and must not serve it.
    if !node.is_stopped() && !stop.is_cancelled() {
        serve(bound_ports.client, client_role);
        serve(bound_ports.client_http, ListenerRole::Http);
        tracing::info!("ready to serve client requests");
        init_daemon::notify_ready();
        crate::logging::tell_terminal(&format!(
            "MetaStore is ready at {}, with its data in {}. Ctrl-C stops it.",
            url::to_strings(&config.listen.client).join(", "),
            config.data.location.directory.display()
        ));
    }

    ports.join_all().await;
    if let Some(trace_exporter) = trace_exporter {
        trace_exporter.close().await;
    }
    Ok(())
}

/// Logs that a URL is served, with the lines of etcd's `server/embed/serve.go`.
fn log_serving(url: &Url, role: ListenerRole) {
    let traffic = match role {
        ListenerRole::Both => "grpc+http",
        ListenerRole::Grpc => "grpc",
        ListenerRole::Http => "http",
        ListenerRole::Metrics => return tracing::info!(address = url.as_str(), "serving metrics"),
    };

    let address = if url.is_unix() {
        url.as_str()
    } else {
        url.authority()
    };
    let security = if url.is_secure() {
        "securely"
    } else {
        "insecurely; this is strongly discouraged!"
    };
    tracing::info!(traffic, address, "serving client traffic {security}");
}

/// Returns all URLs that use the TLS options for clients, including those for metrics.
pub(super) fn client_urls(config: &Config) -> Vec<Url> {
    [
        &config.listen.client,
        &config.listen.client_http,
        &config.listen.metrics,
    ]
    .into_iter()
    .flatten()
    .cloned()
    .collect()
}

/// The TLS configuration of a client port. Its files are checked for changes at each connection.
struct ClientTls {
    tls: Arc<ServerTls>,
    /// Whether the port also accepts connections without TLS.
    is_optional: bool,
}

impl TlsSource for ClientTls {
    fn config(&self) -> Arc<rustls::ServerConfig> {
        self.tls.config()
    }

    fn accepts_plaintext(&self) -> bool {
        self.is_optional
    }

    fn common_name(&self, certificate: &CertificateDer<'_>) -> Option<String> {
        tls::common_name(certificate)
    }

    fn handshake_text(&self, error: &std::io::Error) -> String {
        tls::handshake_text(error)
    }
}

/// Converts a bound socket to a listener of the client API. For a Unix socket it also returns the
/// guard that removes the socket's file when it is dropped.
fn port(
    opened: BoundListener,
    tls: Option<Arc<ServerTls>>,
    traffic: ListenerRole,
    limit: Arc<ConnectionLimit>,
) -> (ClientListener, Option<SocketFileGuard>) {
    let is_optional = opened.accepts_plaintext();
    let (listener, file) = match opened.bound {
        BoundSocket::Tcp(listener) => (Listener::Tcp(listener), None),
        BoundSocket::Unix(listener, file) => (Listener::Unix(listener), Some(file)),
    };
    let tls = tls.map(|tls| Arc::new(ClientTls { tls, is_optional }) as Arc<dyn TlsSource>);
    let port = ClientListener {
        listener,
        tls,
        traffic,
        limit,
    };
    (port, file)
}

pub(super) fn connections(config: &Config) -> ConnectionOptions {
    let mut connections = ConnectionOptions {
        max_concurrent_streams: config.limits.max_concurrent_streams,
        keepalive_interval: None,
        ..ConnectionOptions::default()
    };
    if let Some(keepalive) = config.grpc.keepalive {
        connections.keepalive_interval = Some(keepalive.interval);
        connections.keepalive_timeout = keepalive.timeout;
    }
    connections
}

pub(super) fn access_control(config: &Config) -> AccessControl {
    AccessControl {
        hosts: config.http.hosts.iter().cloned().collect(),
        origins: config.http.origins.iter().cloned().collect(),
    }
}

/// Returns the provider of authentication tokens. It reads the keys of signed tokens now, so that
/// invalid keys prevent the start.
pub(super) fn tokens(config: &Config) -> Result<TokenProvider, jwt::Error> {
    Ok(match &config.auth.token {
        AuthToken::Simple => TokenProvider::Simple,
        AuthToken::Jwt(options) => TokenProvider::Signed(Arc::new(Jwt::open(options)?)),
        AuthToken::None => TokenProvider::None,
    })
}

fn client_api_options(
    config: &Config,
    tokens: TokenProvider,
    trace_exporter: Option<&TraceExporter>,
) -> metastore_api::Options {
    metastore_api::Options {
        dropped_log_lines: crate::logging::dropped_lines,
        extensive_metrics: config.http.extensive_metrics,
        election_timeout: config.raft.election,
        slow_request: config.warning_unary_request,
        slow_read: config.raft.slow_apply,
        features: features(config),
        watch_progress_interval: config.watch_progress_interval,
        request_memory_bytes: config.memory.limit.request_bytes(),
        response_memory_bytes: config.memory.response_bytes(),
        max_response_memory_bytes: config.memory.max_response_bytes(),
        response_stall_timeout: RESPONSE_STALL_TIMEOUT,
        access: access_control(config),
        read_peer_urls,
        gateway: config.grpc.gateway,
        command_line: redact_arguments(std::env::args_os()),
        tracing: trace_exporter.map(TraceExporter::tracing),
        profiles: config.profiles.then(|| Arc::new(ProcessProfiler) as _),
        tokens,
        bcrypt_cost: config.auth.bcrypt_cost,
        users_by_certificate: config.auth.client_cert,
    }
}

/// Returns the feature gates of the etcd version that the member reports, and whether they are
/// enabled. The gates of etcd 3.8 are accepted in the flag, but are left out here.
fn features(config: &Config) -> Vec<Feature> {
    let feature = |gate: &Gate| Feature {
        name: gate.name.to_owned(),
        stage: gate.stage.name().to_owned(),
        enabled: config.features.enabled(gate.name),
    };
    let is_reported = |gate: &&Gate| !GATES_OF_3_8.contains(&gate.name);
    GATES.iter().filter(is_reported).map(feature).collect()
}

/// Validates and sorts the peer URLs in a client's request. Returns none if a URL is invalid, or if
/// there is none. This follows `NewURLs` in etcd's `client/pkg/types/urls.go`.
fn read_peer_urls(texts: &[String]) -> Option<Vec<String>> {
    let urls: Result<Vec<Url>, _> = texts.iter().map(|url| Url::parse(url)).collect();
    let mut urls = urls.ok().filter(|urls| !urls.is_empty())?;
    urls.sort();
    Some(url::to_strings(&urls))
}
