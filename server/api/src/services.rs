//! The handlers of all gRPC methods, with one module for each service.
//!
//! The interceptor passes each accepted call to [`Services::call`] or [`Services::stream`]. Macros
//! generate these two functions from the table in [`crate::rpc`], whose rows name the handlers.
//!
//! All handlers of a kind have the same parameters after `&self` and `&Credentials`:
//!
//! | kind | parameters | result |
//! |---|---|---|
//! | `Unary` | `Bytes` | [`reply::Reply`], or [`LargeReply`] |
//! | `ServerStream` | `Bytes`, `&mut ResponseSink` | `Result<(), RpcError>` |
//! | `BidiStream` | `&mut RequestStream`, `&mut ResponseSink` | `Result<(), RpcError>` |

mod auth;
mod cluster;
mod election;
mod health;
mod kv;
mod lease;
mod lock;
mod lock_queue;
mod maintenance;
mod reply;
mod response_writer;
mod usage;
mod watch;
mod write_submitter;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use metastore_grpc::{Code, RequestStream, ResponseSink};
use metastore_node::Node;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::caller::{Authorizer, Credentials};
use crate::clients::Clients;
use crate::error::RpcError;
use crate::metrics::Metrics;
use crate::rpc::{Method, with_rpcs};
use crate::slow_log::SlowLog;
use crate::trace::Tracing;
use crate::unary_response::UnaryResponse;
pub use cluster::ReadPeerUrls;
pub(crate) use reply::LargeReply;

/// The settings and handles that are each needed by only one or two services. [`crate::Options`]
/// describes the settings.
pub(crate) struct Options {
    pub(crate) watch_progress_interval: Duration,
    pub(crate) read_peer_urls: ReadPeerUrls,
    pub(crate) bcrypt_cost: u32,
    pub(crate) clients: Arc<Clients>,
    /// The token that is cancelled when the server stops.
    pub(crate) stopping: CancellationToken,
}

pub(crate) struct Services {
    authorizer: Authorizer,
    kv: kv::KvService,
    watch: watch::WatchService,
    lease: lease::LeaseService,
    cluster: cluster::ClusterService,
    maintenance: maintenance::MaintenanceService,
    auth: auth::AuthService,
    usage: usage::UsageService,
    health: health::HealthService,
    lock: lock::LockService,
    election: election::ElectionService,
}

impl Services {
    pub(crate) fn new(
        node: &Node,
        authorizer: &Authorizer,
        metrics: &Arc<Metrics>,
        tracing: &Tracing,
        slow_log: &SlowLog,
        options: Options,
    ) -> Self {
        let submitter = write_submitter::WriteSubmitter::new(node, authorizer, metrics, tracing);
        let kv = kv::KvService {
            node: node.clone(),
            authorizer: authorizer.clone(),
            submitter: submitter.clone(),
            metrics: metrics.clone(),
            tracing: tracing.clone(),
            slow_log: slow_log.clone(),
            status: node.watch_status(),
        };
        let lease = lease::LeaseService {
            node: node.clone(),
            authorizer: authorizer.clone(),
            submitter: submitter.clone(),
            metrics: metrics.clone(),
            tracing: tracing.clone(),
            renewals: Arc::new(Semaphore::new(lease::MAX_CONCURRENT_RENEWALS)),
        };

        // Locks and elections are built on the services KV and Lease.
        let queues = Arc::new(lock_queue::Queues {
            node: node.clone(),
            authorizer: authorizer.clone(),
            kv: kv.clone(),
            lease: lease.clone(),
            stopping: options.stopping,
        });

        Self {
            authorizer: authorizer.clone(),
            kv,
            watch: watch::WatchService {
                node: node.clone(),
                authorizer: authorizer.clone(),
                metrics: metrics.clone(),
                tracing: tracing.clone(),
                progress_interval: options.watch_progress_interval,
            },
            lease,
            cluster: cluster::ClusterService {
                node: node.clone(),
                authorizer: authorizer.clone(),
                metrics: metrics.clone(),
                read_peer_urls: options.read_peer_urls,
            },
            maintenance: maintenance::MaintenanceService {
                node: node.clone(),
                authorizer: authorizer.clone(),
                submitter: submitter.clone(),
                metrics: metrics.clone(),
            },
            auth: auth::AuthService {
                node: node.clone(),
                authorizer: authorizer.clone(),
                submitter,
                metrics: metrics.clone(),
                password_hasher: auth::PasswordHasher::new(options.bcrypt_cost),
                highest_cost: Arc::default(),
            },
            usage: usage::UsageService {
                node: node.clone(),
                clients: options.clients,
            },
            health: health::HealthService,
            lock: lock::LockService(queues.clone()),
            election: election::ElectionService {
                node: node.clone(),
                authorizer: authorizer.clone(),
                queues,
            },
        }
    }

    /// Returns a boxed future that checks the permission of a unary method, and then runs its
    /// handler. This function is not inlined, so that frequent calls need no stack for the futures
    /// of rare ones.
    #[inline(never)]
    fn boxed<'a, R: Into<UnaryResponse>, F: Future<Output = Result<R, RpcError>> + Send>(
        &'a self,
        method: Method,
        credentials: &'a Credentials,
        message: Bytes,
        handler: impl FnOnce(Bytes) -> F + Send + 'a,
    ) -> BoxFuture<'a, LargeReply> {
        Box::pin(async move {
            self.authorizer
                .authorize(method.permission(), credentials)
                .await?;

            // A large request counts in the budget for requests as long as its message exists. The
            // decoded request can be a copy, so the message is kept until the handler returns. The
            // exceptions are the three methods whose calls can wait for a long time: their handlers
            // drop the request and its message before they wait.
            let _counted = match method {
                Method::Authenticate | Method::Lock | Method::Campaign => None,
                _ => Some(message.clone()),
            };
            handler(message).await.map(Into::into)
        })
    }
}

/// Generates the match arm of one row in [`Services::call`]. An `inline` method is awaited
/// directly, without a check of its permission. So a row with `inline` compiles only if its
/// permission is `ByHandler`.
macro_rules! unary_arm {
    (Unary inline ByHandler, $boxed:expr, $handler:expr) => {
        return $handler.await.map(Into::into)
    };
    (Unary $permission:ident, $boxed:expr, $handler:expr) => {
        $boxed
    };
    ($stream:ident $permission:ident, $boxed:expr, $handler:expr) => {
        return Err(WRONG_KIND)
    };
}

/// Generates the match arm of one row in [`Services::stream`]. The futures are boxed, because a
/// stream can stay open for long, and must not need the memory of the largest method.
macro_rules! stream_arm {
    (Unary, $($unused:tt)*) => {
        Err(WRONG_KIND)
    };
    (ServerStream, $service:expr, $handler:ident($credentials:ident, $requests:ident, $sink:ident)) => {{
        let message = Box::pin($requests.single_message()).await?;
        drop($requests);
        Box::pin($service.$handler($credentials, message, &mut $sink)).await
    }};
    (BidiStream, $service:expr, $handler:ident($credentials:ident, $requests:ident, $sink:ident)) => {
        Box::pin($service.$handler($credentials, &mut $requests, &mut $sink)).await
    };
}

/// The error for a stream that is called as a unary method, or the reverse. Only a bug can cause
/// it, because callers select the function by [`Method::kind`].
const WRONG_KIND: RpcError = RpcError::new(Code::Internal, "the method is of another kind");

macro_rules! dispatch {
    ($($service_name:literal $service:ident {
        $($variant:ident $name:literal $kind:ident $handler:ident $(($inline:ident))? $permission:ident $on_learner:ident $effect:ident $paths:tt;)*
    })*) => {
        impl Services {
            /// Calls a unary method with an encoded request.
            pub(crate) async fn call(&self, method: Method, credentials: &Credentials, message: Bytes) -> LargeReply {
                let boxed = match method {
                    $($(Method::$variant => unary_arm!(
                        $kind $($inline)? $permission,
                        self.boxed(method, credentials, message, move |message| self.$service.$handler(credentials, message)),
                        self.$service.$handler(credentials, message)
                    ),)*)*
                };
                boxed.await
            }

            /// Runs a streaming method until its handler returns.
            pub(crate) async fn stream(
                &self,
                method: Method,
                credentials: &Credentials,
                mut requests: RequestStream,
                mut sink: ResponseSink,
            ) -> Result<(), RpcError> {
                // The future is boxed, so that an open stream does not keep the memory of this
                // check.
                Box::pin(self.authorizer.authorize(method.permission(), credentials)).await?;
                match method {
                    $($(Method::$variant => stream_arm!($kind, self.$service, $handler(credentials, requests, sink)),)*)*
                }
            }
        }
    };
}

with_rpcs!(dispatch);
