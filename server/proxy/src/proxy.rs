//! Assembles the proxy from its services and background tasks, and stops it.
//!
//! The subcommand `grpc-proxy` calls [`Proxy::start`], serves the returned routes on its ports, and
//! calls [`Proxy::stop`] when the process is told to end.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::any;
use http::header::CONTENT_TYPE;
use metastore_proto::etcdserverpb::MemberListRequest;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::cluster_server::ClusterServer;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::kv_server::KvServer;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::lease_server::LeaseServer;
use metastore_proto::etcdserverpb::watch_server::WatchServer;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;

use crate::call_metrics::count_call;
use crate::caller::Caller;
use crate::cluster::ClusterProxy;
use crate::forward::{FORWARDED_SERVICES, forward};
use crate::kv::KvProxy;
use crate::leader::LeaderState;
use crate::lease::LeaseProxy;
use crate::member_channel::{MemberAccess, MemberChannel, Traffic};
use crate::metrics::Metrics;
use crate::namespace::Namespace;
use crate::pages::{self, Pages};
use crate::registry::{Registration, Registry};
use crate::renewals::Renewals;
use crate::request_check::{Handling, check_request};
use crate::watch::{WatchProxy, Watches};

/// Timeout for removing the proxy from the list of proxies when it stops.
const UNREGISTER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Options {
    pub members: MemberAccess,
    /// Interval at which the endpoints are replaced by the client URLs of all members; `None` for
    /// never.
    pub sync_interval: Option<Duration>,
    /// The prefix of all keys; empty for none.
    pub namespace: String,
    /// The address at which clients reach this proxy. If it is empty, clients learn the addresses
    /// of the members.
    pub address: String,
    pub host_name: String,
    /// The list of proxies in which this proxy registers, if any.
    pub registration: Option<Registration>,
    /// Whether a read must never return a lower revision than an earlier read through this proxy.
    pub orders_reads: bool,
    /// Maximum size of a request to a member.
    pub max_send_bytes: usize,
    /// Maximum size of a response of a member.
    pub max_receive_bytes: usize,
}

pub struct Proxy {
    router: Router,
    pages: Router,
    /// The list of all proxies that is stored in the cluster, if this proxy registers in one.
    registry: Option<Arc<Registry>>,
    stopping: CancellationToken,
    /// The tasks that keep the proxy in that list and update the endpoints.
    tasks: Vec<AbortOnDropHandle<()>>,
    /// The task that switches to another member when the current one fails. It is not among
    /// `tasks`, so it still runs while `stop` removes the proxy from the list.
    _monitor: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts the proxy without waiting for a member. The caller must be in a tokio runtime.
    ///
    /// # Errors
    /// An endpoint is invalid.
    pub fn start(options: Options) -> anyhow::Result<Self> {
        let members = MemberChannel::new(options.members)?;
        let max = options.max_receive_bytes;
        let kv_client = KvClient::new(members.clone()).max_decoding_message_size(max);
        // Watches and renewals use their own connections, which are closed as soon as their member
        // fails, because the proxy repeats them at another member.
        let repeatable = members.with_traffic(Traffic::Repeatable);
        let leases = LeaseClient::new(members.clone()).max_decoding_message_size(max);
        let metrics = Arc::new(Metrics::default());
        let namespace = Namespace::new(&options.namespace);
        let stopping = CancellationToken::new();
        let leader = LeaderState::default();

        let kv = KvProxy::new(
            kv_client,
            namespace.clone(),
            metrics.clone(),
            options.max_send_bytes,
            options.orders_reads,
        );
        let watches = Watches::new(&repeatable, max, namespace.clone(), metrics.clone());
        let renewals = Arc::new(Renewals::new(LeaseClient::new(repeatable)));
        let registry = options.registration.map(|registration| {
            Arc::new(Registry {
                registration,
                host_name: options.host_name.clone(),
                address: options.address.clone(),
                kv: kv.clone(),
                leases: leases.clone(),
                renewals: renewals.clone(),
                watches: watches.clone(),
                state: Mutex::default(),
            })
        });

        let mut tasks = registry.as_ref().map_or_else(Vec::new, keep_registered);
        let sync = |interval| spawn(sync_endpoints(members.clone(), interval));
        tasks.extend(options.sync_interval.map(sync));

        let pages = pages::router(Pages {
            members: members.clone(),
            kv: kv.clone(),
            watches: watches.clone(),
            metrics: metrics.clone(),
            is_advertised: !options.address.is_empty(),
        });

        let services = Routes::new(KvServer::new(kv))
            .add_service(WatchServer::new(WatchProxy {
                watches,
                leader: leader.clone(),
                stopping: stopping.clone(),
            }))
            .add_service(LeaseServer::new(LeaseProxy {
                members: leases,
                namespace,
                renewals,
                leader: leader.clone(),
                stopping: stopping.clone(),
            }))
            .add_service(ClusterServer::new(ClusterProxy {
                members: ClusterClient::new(members.clone()),
                host_name: options.host_name,
                address: options.address,
                registry: registry.clone(),
            }));

        Ok(Self {
            router: client_routes(services, members.clone(), pages.clone(), &metrics),
            _monitor: spawn(members.monitor(leader)),
            pages: pages.fallback(unknown),
            registry,
            stopping,
            tasks,
        })
    }

    /// Returns the routes of the port for clients. The caller must add to each request, as an
    /// extension, the `ConnectionBudget` of its connection, which is the connection's access to the
    /// budget for requests.
    pub fn router(&self) -> Router {
        self.router.clone()
    }

    /// Returns the routes of a port that only serves the endpoints for health and metrics.
    pub fn pages(&self) -> Router {
        self.pages.clone()
    }

    /// Ends all streams, and removes the proxy from the list of proxies.
    pub async fn stop(mut self) {
        self.stopping.cancel();
        // The tasks are stopped first, because the proxy would otherwise register again.
        self.tasks.clear();
        if let Some(registry) = &self.registry {
            let unregistered = timeout(UNREGISTER_TIMEOUT, registry.unregister()).await;
            if unregistered.is_err() {
                tracing::warn!("failed to revoke the proxy's lease in time; it expires");
            }
        }
    }
}

/// Registers the proxy and follows the list of proxies until the tasks are dropped.
fn keep_registered(registry: &Arc<Registry>) -> Vec<AbortOnDropHandle<()>> {
    let registering = registry.clone();
    let watching = registry.clone();
    vec![
        spawn(async move { registering.register().await }),
        spawn(async move { watching.watch().await }),
    ]
}

/// Returns the routes of the port for clients, whose requests are counted.
fn client_routes(
    services: Routes,
    members: MemberChannel,
    pages: Router,
    metrics: &Metrics,
) -> Router {
    checked_services(services)
        .merge(forwarded_services().with_state(members))
        .merge(pages)
        .fallback(unknown)
        .layer(from_fn_with_state(metrics.calls.clone(), count_call))
}

/// Returns the routes of the services whose requests are decoded, after they are checked.
fn checked_services(services: Routes) -> Router {
    let router = services.into_axum_router();
    router.layer(from_fn_with_state(Handling::Decode, check_request))
}

/// Returns the routes of the services whose requests go to the members unchanged.
fn forwarded_services() -> Router<MemberChannel> {
    FORWARDED_SERVICES
        .iter()
        .fold(Router::new(), |router, service| {
            router.route(&format!("/{service}/{{method}}"), any(forward))
        })
        .route_layer(from_fn_with_state(Handling::Forward, check_request))
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}

/// Responds to a path without a route. gRPC clients get a status.
async fn unknown(request: Request) -> Response {
    let content_type = request.headers().get(CONTENT_TYPE);
    let is_grpc =
        content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
    if !is_grpc {
        return pages::not_found();
    }

    let service = request.uri().path().trim_start_matches('/');
    let service = service
        .rsplit_once('/')
        .map_or(service, |(service, _)| service);
    let status = Status::unimplemented(format!("unknown service {service}"));
    status.into_http::<Body>().map(axum::body::Body::new)
}

/// Replaces the endpoints by the client URLs of the members at each interval
/// (`--endpoints-auto-sync-interval`).
async fn sync_endpoints(members: MemberChannel, interval: Duration) {
    let mut cluster = ClusterClient::new(members.clone());
    loop {
        let request = Caller::default().request(MemberListRequest { linearizable: true });
        match cluster.member_list(request).await {
            Ok(list) => {
                let list = list.into_inner().members.into_iter();
                let voters = list.filter(|member| !member.is_learner);
                let urls: Vec<_> = voters.flat_map(|member| member.client_urls).collect();
                members.set_endpoints(&urls);
            }
            Err(status) => {
                tracing::warn!(
                    error = status.message(),
                    "failed to read the list of members"
                );
            }
        }
        tokio::time::sleep(interval).await;
    }
}
