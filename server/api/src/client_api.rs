//! The entry point of all requests on the client port.
//!
//! Finds the method of a path, decides whether to accept the request (learners, `hasleader`), and applies timeouts and
//! metrics. Each method is implemented in the file of its service.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use metastore_node::{Node, Status};
use prometheus::Registry;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::caller::Credentials;
use crate::check;
use crate::cluster::ReadPeerUrls;
use crate::encoded::EncodedMessage;
use crate::error::{self, RpcError};
use crate::grpc::{
    self, Body, Code, ConnectionBudget, Encoding, Kind, Metadata, Method, RequestStream,
    ResponseSink,
};
use crate::http::{AccessControl, Profiler};
use crate::leader_monitor;
use crate::lease;
use crate::metrics::{self, Feature, Metrics, RequestMetricsGuard};
use crate::password::PasswordHasher;
use crate::slow_log::SlowRequestGuard;
use crate::snapshot;
use crate::token::TokenProvider;
use crate::trace::{self, RequestTracer};

/// The configuration of the API.
pub struct Options {
    /// The registry of all metrics on `/metrics`.
    pub registry: Registry,
    /// Whether to measure the duration of each gRPC method (`--metrics=extensive`).
    pub extensive_metrics: bool,
    /// Time without a leader after which followers start an election (`--election-timeout`).
    pub election_timeout: Duration,
    /// Unary requests that take longer are logged (`--warning-unary-request-duration`); zero disables it.
    pub slow_request: Duration,
    /// Reads that take longer are logged (`--warning-apply-duration`).
    pub slow_read: Duration,
    /// The feature gates for the metrics.
    pub features: Vec<Feature>,
    /// Interval of progress notices for idle watches that request them (`--watch-progress-notify-interval`).
    pub watch_progress_interval: Duration,
    /// Maximum time in which a client must read one MiB of a snapshot.
    pub snapshot_read_timeout: Duration,
    /// Parses the peer URLs of a new member.
    pub read_peer_urls: ReadPeerUrls,
    /// Access control of the HTTP pages.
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
    /// Whether the common name of a client certificate is used as the user name (`--client-cert-auth`).
    pub users_by_certificate: bool,
}

/// The client API of one member.
pub struct ClientApi {
    pub(crate) node: Node,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) options: Options,
    pub(crate) password_hasher: PasswordHasher,
    /// Limits the number of concurrent snapshots.
    pub(crate) snapshots: Arc<Semaphore>,
    /// Limits the renewals that are executed in batches.
    pub(crate) renewals: Semaphore,
    /// The current status of the member.
    status: watch::Receiver<Status>,
    /// Changes each time streams that require a leader must be cancelled.
    leader_lost: watch::Receiver<u64>,
    /// Cancels all streams when the server stops.
    stopping: CancellationToken,
    pub(crate) message_limit: usize,
}

/// A request that was accepted and can be executed.
pub(crate) struct AcceptedCall {
    method: Method,
    call_metadata: CallMetadata,
    request_metrics: RequestMetricsGuard,
}

/// The options of a call from its metadata.
struct CallMetadata {
    timeout: Option<Duration>,
    requires_leader: bool,
    credentials: Credentials,
    encoding: Encoding,
}

impl ClientApi {
    /// Creates the API of a member. Must be called in a tokio runtime; its background task exits when the API is
    /// dropped.
    pub fn new(node: Node, options: Options) -> Result<Arc<Self>, prometheus::Error> {
        let metrics = Metrics::new(&options.registry, options.extensive_metrics)?;
        metrics::register_member(
            node.clone(),
            options.features.clone(),
            metrics.connections.clone(),
            &options.registry,
        )?;
        let status = node.watch_status();
        Ok(Arc::new(Self {
            leader_lost: leader_monitor::monitor_leader(status.clone(), options.election_timeout),
            message_limit: check::message_limit(node.limits().max_request_bytes),
            stopping: CancellationToken::new(),
            password_hasher: PasswordHasher::new(options.bcrypt_cost),
            snapshots: Arc::new(Semaphore::new(snapshot::MAX_CONCURRENT_SNAPSHOTS)),
            renewals: Semaphore::new(lease::MAX_CONCURRENT_RENEWALS),
            node,
            metrics,
            options,
            status,
        }))
    }

    /// Returns the member.
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// Cancels all streams with etcd's error `server stopped`. Unary requests in progress are finished.
    pub fn stop_streams(&self) {
        self.stopping.cancel();
    }

    /// Resolves when the server stops, so that nothing waits any longer.
    pub(crate) async fn wait_stopping(&self) {
        self.stopping.cancelled().await;
    }

    /// Returns the request timeout of etcd: five seconds for the disks, and two election timeouts.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.options.election_timeout
    }

    /// Returns whether this member is a learner.
    pub(crate) fn is_learner(&self) -> bool {
        self.status.borrow().is_learner
    }

    /// Returns whether there is a known leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.status.borrow().has_leader()
    }

    /// Accepts or rejects a gRPC request. `client` is the common name of the verified client certificate,
    /// `remote` the client's address, and `connection_budget` the budget of its connection.
    pub(crate) fn accept(
        &self,
        request: Request<Incoming>,
        client: Option<&Arc<str>>,
        remote: Option<SocketAddr>,
        connection_budget: ConnectionBudget,
    ) -> Result<(AcceptedCall, RequestStream), RpcError> {
        let method = Method::find(request.uri().path())?;
        let call = self.intercept(method, request.headers(), client, remote)?;
        if let Some(span) = call.request_metrics.span()
            && let Some(address) = request.extensions().get()
        {
            trace::set_local_address(span, address);
        }
        let request_stream = RequestStream::new(
            request.into_body(),
            self.message_limit,
            call.call_metadata.encoding,
            connection_budget,
        );
        Ok((call, request_stream))
    }

    /// Executes an accepted gRPC request.
    ///
    /// The future contains all those that it awaits, and each request moves it to the heap. So the large futures of rare
    /// requests are boxed, and the others are pinned where they are created instead of being moved into each other.
    pub(crate) async fn respond(
        self: &Arc<Self>,
        call: AcceptedCall,
        request_stream: RequestStream,
    ) -> Response<Body> {
        let encoding = call.call_metadata.encoding;
        match call.method.kind() {
            Kind::Unary => {
                let message = pin!(request_stream.into_single_message());
                match self.run_unary(call, message).await {
                    Ok(response) => grpc::unary(response, encoding).await,
                    Err(rpc_error) => grpc::status_response(&rpc_error),
                }
            }
            Kind::ServerStream | Kind::BidiStream => {
                let counters = self.metrics.method(call.method).clone();
                let request_stream = request_stream.with_metrics(counters.clone());
                let api = self.clone();
                let response = grpc::streamed(counters, encoding, move |sink| {
                    api.run_stream(call, request_stream, sink)
                });
                Box::pin(response).await
            }
        }
    }

    /// Starts a call, or rejects it after the checks of etcd's interceptors (`v3rpc/interceptor.go`). `metadata` are
    /// the headers of the gRPC request.
    pub(crate) fn intercept(
        &self,
        method: Method,
        metadata: &HeaderMap,
        client: Option<&Arc<str>>,
        remote: Option<SocketAddr>,
    ) -> Result<AcceptedCall, RpcError> {
        let mut request_metrics = RequestMetricsGuard::start(self.metrics.method(method));
        if let Some(tracing) = &self.options.tracing {
            request_metrics.trace(tracing.call_span(method, metadata));
        }
        match self.read_call_metadata(method, metadata, client, remote) {
            Ok(call_metadata) => Ok(AcceptedCall {
                method,
                call_metadata,
                request_metrics,
            }),
            Err(rpc_error) => {
                request_metrics.finish(rpc_error.code());
                Err(rpc_error)
            }
        }
    }

    fn read_call_metadata(
        &self,
        method: Method,
        metadata: &HeaderMap,
        client: Option<&Arc<str>>,
        remote: Option<SocketAddr>,
    ) -> Result<CallMetadata, RpcError> {
        let status = self.status.borrow();
        // Whether a learner can execute a range depends on the request.
        let for_learner = matches!(method, Method::Status | Method::Range | Method::Snapshot);
        if status.is_learner && !for_learner {
            return Err(error::NOT_SUPPORTED_FOR_LEARNER);
        }
        let metadata = Metadata::read(metadata)?;
        self.metrics
            .client_request(method.kind(), metadata.client_version);
        if metadata.requires_leader && !status.has_leader() {
            return Err(error::NO_LEADER);
        }
        Ok(CallMetadata {
            timeout: metadata.timeout,
            requires_leader: metadata.requires_leader,
            credentials: Credentials {
                token: metadata.token.cloned(),
                common_name: client.filter(|_| !metadata.from_gateway).cloned(),
                remote,
            },
            encoding: metadata.encoding,
        })
    }

    /// Handles a unary request. Its message may not be fully received yet.
    pub(crate) async fn run_unary(
        self: &Arc<Self>,
        call: AcceptedCall,
        message: impl Future<Output = Result<Bytes, RpcError>>,
    ) -> Result<EncodedMessage, RpcError> {
        let AcceptedCall {
            method,
            call_metadata,
            mut request_metrics,
        } = call;
        let credentials = &call_metadata.credentials;
        let mut slow_log =
            SlowRequestGuard::new(self, credentials, method, request_metrics.since());
        let result = {
            let handle = pin!(self.handle(method, credentials, message, &mut slow_log));
            let handle = trace::with_span(request_metrics.span(), handle);
            match call_metadata.timeout {
                None => handle.await,
                // A future that is immediately ready would not check the timeout.
                Some(timeout) if request_metrics.since().elapsed() >= timeout => {
                    Err(error::CONTEXT_DEADLINE_EXCEEDED)
                }
                Some(timeout) => match tokio::time::timeout(timeout, handle).await {
                    Ok(result) => result,
                    Err(_) => Err(error::CONTEXT_DEADLINE_EXCEEDED),
                },
            }
        };
        let code = result.as_ref().map_or_else(RpcError::code, |_| Code::Ok);
        slow_log.finish(request_metrics.finish(code), code, result.as_ref().ok());
        result
    }

    async fn handle(
        self: &Arc<Self>,
        method: Method,
        credentials: &Credentials,
        message: impl Future<Output = Result<Bytes, RpcError>>,
        slow_log: &mut SlowRequestGuard<'_>,
    ) -> Result<EncodedMessage, RpcError> {
        let message = message.await?;
        slow_log.set_request(&message);
        let counters = self.metrics.method(method);
        counters.received(message.len());
        let span = self.unary_span(method, &message);
        let response = pin!(self.call(method, credentials, message));
        let response = trace::with_span(span.as_ref(), response).await?;
        counters.sent(response.len());
        Ok(response)
    }

    /// Calls a unary method with an encoded request. The frequent methods are called without a boxed future.
    pub(crate) async fn call(
        self: &Arc<Self>,
        method: Method,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        match method {
            Method::Put => self.put(credentials, message).await,
            Method::Range => self.range(credentials, message).await,
            Method::Txn => self.txn(credentials, message).await,
            _ => Box::pin(self.call_infrequent(method, credentials, message)).await,
        }
    }

    async fn call_infrequent(
        self: &Arc<Self>,
        method: Method,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        self.authorize(method, credentials).await?;
        match method {
            Method::DeleteRange => self.delete_range(credentials, message).await,
            Method::Compact => self.compact(credentials, message).await,
            Method::LeaseGrant => self.lease_grant(credentials, message).await,
            Method::LeaseRevoke => self.lease_revoke(credentials, message).await,
            Method::LeaseTimeToLive => self.lease_time_to_live(credentials, message).await,
            Method::LeaseLeases => self.lease_leases(credentials).await,
            Method::MemberList => self.member_list(credentials, message).await,
            Method::MemberAdd => self.member_add(message).await,
            Method::MemberRemove => self.member_remove(message).await,
            Method::MemberUpdate => self.member_update(message).await,
            Method::MemberPromote => self.member_promote(message).await,
            Method::Alarm => self.alarm(credentials, message).await,
            Method::Status => Ok(self.status()),
            Method::MoveLeader => self.move_leader(message).await,
            Method::Defragment => self.defragment().await,
            Method::Hash => self.hash().await,
            Method::HashKv => self.hash_kv(credentials, message).await,
            Method::Authenticate => self.authenticate(message).await,
            Method::AuthStatus => self.auth_status(credentials).await,
            Method::UserGet => self.user_get(credentials, message).await,
            Method::UserList => self.user_list(credentials).await,
            Method::RoleGet => self.role_get(credentials, message).await,
            Method::RoleList => self.role_list(credentials).await,
            Method::HealthCheck => crate::health::check(message),
            Method::HealthList => Ok(crate::health::list()),
            Method::Downgrade => self.downgrade(message).await,
            Method::Lock => self.lock(credentials, message).await,
            Method::Unlock => self.unlock(credentials, message).await,
            Method::Campaign => self.campaign(credentials, message).await,
            Method::Proclaim => self.proclaim(credentials, message).await,
            Method::Leader => self.leader(credentials, message).await,
            Method::Resign => self.resign(credentials, message).await,
            other if other.service() == "etcdserverpb.Auth" => {
                self.change_auth(other, credentials, message).await
            }
            other => Err(RpcError::unimplemented(other.name())),
        }
    }

    /// Runs a streaming method until it ends or is cancelled.
    pub(crate) async fn run_stream(
        self: Arc<Self>,
        call: AcceptedCall,
        request_stream: RequestStream,
        sink: ResponseSink,
    ) -> Result<(), RpcError> {
        let AcceptedCall {
            method,
            call_metadata,
            mut request_metrics,
        } = call;
        let stream = self.stream(method, &call_metadata.credentials, request_stream, sink);
        let stream = trace::with_span(request_metrics.span(), stream);
        let result = tokio::select! {
            biased;
            () = self.stopping.cancelled() => Err(error::STOPPED),
            () = leader_monitor::wait_leader_lost(self.leader_lost.clone()), if call_metadata.requires_leader => Err(error::NO_LEADER),
            () = wait_timeout(call_metadata.timeout, request_metrics.since()) => Err(error::CONTEXT_DEADLINE_EXCEEDED),
            result = stream => result,
        };
        request_metrics.finish(result.as_ref().map_or_else(RpcError::code, |()| Code::Ok));
        result
    }

    async fn stream(
        self: &Arc<Self>,
        method: Method,
        credentials: &Credentials,
        mut request_stream: RequestStream,
        mut sink: ResponseSink,
    ) -> Result<(), RpcError> {
        // A stream can stay open for long, and must not need the memory of this check, nor of the largest method.
        Box::pin(self.authorize(method, credentials)).await?;
        match method {
            Method::Watch => {
                Box::pin(self.watch(credentials, &mut request_stream, &mut sink)).await
            }
            Method::LeaseKeepAlive => {
                Box::pin(self.lease_keep_alive(credentials, request_stream, sink)).await
            }
            Method::Snapshot => Box::pin(self.snapshot(request_stream, sink)).await,
            Method::RangeStream => {
                Box::pin(self.range_stream(credentials, request_stream, sink)).await
            }
            Method::HealthWatch => Box::pin(crate::health::watch(request_stream, sink)).await,
            Method::Observe => Box::pin(self.observe(credentials, request_stream, sink)).await,
            other => Err(RpcError::unimplemented(other.name())),
        }
    }
}

/// Waits until `timeout` after `since`; forever if there is no timeout.
async fn wait_timeout(timeout: Option<Duration>, since: Instant) {
    match timeout {
        Some(timeout) => tokio::time::sleep_until((since + timeout).into()).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of the future that `start` creates.
    fn future_bytes<A, F: Future>(_start: impl Fn(A) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_future_of_a_request_is_small() {
        type Started = (&'static Arc<ClientApi>, AcceptedCall, RequestStream);
        let bytes = future_bytes(|(api, call, stream): Started| api.respond(call, stream));
        assert!(bytes <= 4096, "{bytes} bytes");
    }
}
