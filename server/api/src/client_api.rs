//! Builds the client API of a member from its options.
//!
//! The server creates one [`ClientApi`] after it has started the node, and shares it between all
//! listeners for clients.

use std::sync::Arc;
use std::time::Duration;

use metastore_grpc::RequestBudget;
use metastore_metrics::{Collect, Scrape};
use metastore_node::Node;
use metastore_transport::pprof::Profiler;
use tokio_util::sync::CancellationToken;

use crate::caller::Authorizer;
use crate::check;
use crate::clients::Clients;
use crate::connection::REQUEST_WINDOWS;
use crate::http::{AccessControl, Endpoints, MemberHealth};
use crate::interceptor::{Interceptor, monitor_leader};
use crate::metrics::{CallMetrics, Exporter, Feature, Metrics};
use crate::response_budget::ResponseBudget;
use crate::services::{self, ReadPeerUrls, Services};
use crate::slow_log::SlowLog;
use crate::token::TokenProvider;
use crate::trace::{RequestTracer, Tracing};

/// The settings of the client API. Most of them come from flags.
pub struct Options {
    /// Returns the number of log lines that the process has dropped.
    pub dropped_log_lines: fn() -> u64,
    /// Whether to measure the duration of each gRPC method (`--metrics=extensive`).
    pub extensive_metrics: bool,
    /// Time without a leader after which followers start an election (`--election-timeout`).
    pub election_timeout: Duration,
    /// Unary requests that take longer are logged (`--warning-unary-request-duration`); zero
    /// disables it.
    pub slow_request: Duration,
    /// Reads that take longer are logged (`--warning-apply-duration`).
    pub slow_read: Duration,
    /// The feature gates, which are reported as metrics.
    pub features: Vec<Feature>,
    /// Interval of progress notifications for idle watches that request them
    /// (`--watch-progress-notify-interval`).
    pub watch_progress_interval: Duration,
    /// The size of the budget for requests: the memory for requests that are being received, wait,
    /// or are being executed.
    pub request_memory_bytes: usize,
    /// Memory for large responses that are not sent yet (`--response-memory-bytes`).
    pub response_memory_bytes: u64,
    /// Maximum memory for one response that is built as a whole, that is, completely before its
    /// first byte is sent.
    pub max_response_memory_bytes: u64,
    /// The time in which a client must read one MiB of a large response or a snapshot while other
    /// requests wait for the memory of that response.
    pub response_stall_timeout: Duration,
    /// Parses the peer URLs of a new member.
    pub read_peer_urls: ReadPeerUrls,
    /// Access control of the HTTP endpoints.
    pub access: AccessControl,
    /// Whether methods can also be called with JSON (`--enable-grpc-gateway`).
    pub gateway: bool,
    /// The command line for `/debug/vars`.
    pub command_line: Vec<String>,
    /// Creates spans, if tracing is enabled (`--enable-distributed-tracing`).
    pub tracing: Option<RequestTracer>,
    /// Creates profiles, if they are enabled (`--enable-pprof`).
    pub profiles: Option<Arc<dyn Profiler>>,
    /// The type of the tokens (`--auth-token`).
    pub tokens: TokenProvider,
    /// The cost of hashing a password (`--bcrypt-cost`).
    pub bcrypt_cost: u32,
    /// Whether the common name of a client certificate is used as the user name
    /// (`--client-cert-auth`).
    pub users_by_certificate: bool,
}

/// The parts of the API that all connections of clients share.
pub struct ClientApi {
    pub(crate) interceptor: Arc<Interceptor>,
    pub(crate) endpoints: Endpoints,
    pub(crate) exporter: Arc<Exporter>,
    pub(crate) clients: Arc<Clients>,
}

impl ClientApi {
    /// Creates the API. The caller must be in a tokio runtime, because a background task is
    /// spawned. That task exits when the API is dropped.
    pub fn new(node: Node, options: Options) -> Arc<Self> {
        let clients = Arc::<Clients>::default();
        let exporter = Arc::new(exporter(&node, &options));

        // The timeout is that of etcd: five seconds for the disks, and two election timeouts.
        let request_timeout = Duration::from_secs(5) + 2 * options.election_timeout;
        let status = node.watch_status();
        let stopping = CancellationToken::new();
        let tracing = Tracing::new(options.tracing);
        let authorizer = Authorizer {
            node: node.clone(),
            tokens: options.tokens,
            users_by_certificate: options.users_by_certificate,
            request_timeout,
        };
        let slow_log = SlowLog {
            node: node.clone(),
            authorizer: authorizer.clone(),
            slow_request: options.slow_request,
            slow_read: options.slow_read,
        };

        let service_options = services::Options {
            watch_progress_interval: options.watch_progress_interval,
            read_peer_urls: options.read_peer_urls,
            bcrypt_cost: options.bcrypt_cost,
            clients: clients.clone(),
            stopping: stopping.clone(),
        };
        let interceptor = Arc::new(Interceptor {
            services: Services::new(
                &node,
                &authorizer,
                &exporter.metrics,
                &tracing,
                &slow_log,
                service_options,
            ),
            metrics: exporter.calls.clone(),
            authorizer,
            tracing,
            slow_log,
            status: status.clone(),
            leaderless_checks: monitor_leader(status.clone(), options.election_timeout),
            stopping,
            message_limit: check::message_limit(node.limits().max_request_bytes),
        });

        let endpoints = Endpoints {
            health: MemberHealth {
                node: node.clone(),
                status,
                metrics: exporter.metrics.clone(),
                request_timeout,
            },
            node,
            exporter: exporter.clone(),
            access: options.access,
            gateway: options.gateway.then(|| interceptor.clone()),
            users_by_certificate: options.users_by_certificate,
            profiles: options.profiles,
            command_line: options.command_line,
        };

        Arc::new(Self {
            interceptor,
            endpoints,
            exporter,
            clients,
        })
    }

    /// Returns the source of all metrics on `/metrics`. It remains usable after the API is dropped.
    pub fn metrics(&self) -> Arc<dyn Collect + Send + Sync> {
        self.exporter.clone()
    }

    /// Changes [`Options::request_memory_bytes`]. Requests in progress keep their memory.
    pub fn resize_request_budget(&self, bytes: usize) {
        self.exporter.requests.resize(bytes);
    }

    /// Changes [`Options::response_memory_bytes`] and [`Options::max_response_memory_bytes`].
    /// Responses in progress keep their memory.
    pub fn resize_response_budget(&self, bytes: u64, max_response_bytes: u64) {
        self.exporter.responses.resize(bytes, max_response_bytes);
    }
}

/// Creates the exporter of the metrics. The budgets for requests and for responses are created with
/// it: it reports them, and the rest of the API reaches them through it.
fn exporter(node: &Node, options: &Options) -> Exporter {
    Exporter {
        requests: RequestBudget::new(options.request_memory_bytes, REQUEST_WINDOWS),
        responses: Arc::new(response_budget(node.clone(), options)),
        node: node.clone(),
        metrics: Arc::new(Metrics::default()),
        calls: Arc::new(CallMetrics::new(options.extensive_metrics)),
        features: options.features.clone(),
        dropped_log_lines: options.dropped_log_lines,
    }
}

fn response_budget(node: Node, options: &Options) -> ResponseBudget {
    // Large reads may use half of the threads, and the rest remains for other work. There are at
    // least two readers, so that one long sort does not stop all lists.
    let readers = (tokio::runtime::Handle::current().metrics().num_workers() / 2).max(2);

    let needs_space = move || node.needs_retained_space();
    let budget = ResponseBudget::new(readers, options.response_stall_timeout, needs_space);
    budget.resize(
        options.response_memory_bytes,
        options.max_response_memory_bytes,
    );
    budget
}

impl Collect for ClientApi {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.exporter.collect_metrics(scrape);
    }
}
