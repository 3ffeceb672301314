//! The steps around the handler of every call, like etcd's `v3rpc/interceptor.go`.
//!
//! A connection passes its gRPC requests to the [`Interceptor`], and so does the JSON gateway. The
//! interceptor first decides whether to accept a call: a learner, a read-only member and a member
//! without a leader reject some calls. It then runs the handler with the client's timeout, and
//! records metrics, spans and slow requests.

mod leader_monitor;
mod metadata;

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::TryFutureExt;
use http::{HeaderMap, Request, Response};
use metastore_grpc::{
    self as grpc, Body, Code, Encoding, MeteredBody, RequestStream, ResponseSink,
};
use metastore_node::Status;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::caller::{Authorizer, Credentials};
use crate::connection::ConnectionState;
use crate::damage::check_damage;
use crate::error::{self, RpcError};
use crate::metrics::{CallMetrics, RequestMetricsGuard};
use crate::read_only;
use crate::rpc::{Kind, Method, OnLearner};
use crate::services::{LargeReply, Services};
use crate::slow_log::{SlowLog, SlowRequestGuard};
use crate::trace::{self, Tracing};
pub(crate) use leader_monitor::monitor_leader;
pub(crate) use metadata::Metadata;

pub(crate) struct Interceptor {
    pub(crate) services: Services,
    pub(crate) metrics: Arc<CallMetrics>,
    pub(crate) authorizer: Authorizer,
    pub(crate) tracing: Tracing,
    pub(crate) slow_log: SlowLog,
    pub(crate) status: watch::Receiver<Status>,
    /// The number of consecutive election timeouts after which this member had no leader.
    pub(crate) leaderless_checks: watch::Receiver<u64>,
    /// The token that is cancelled when the server stops. It ends the streams that have no end of
    /// their own.
    pub(crate) stopping: CancellationToken,
    /// Maximum size of a message from a client.
    pub(crate) message_limit: usize,
}

/// A request that was accepted and can be executed.
pub(crate) struct AcceptedCall {
    method: Method,
    call_metadata: CallMetadata,
    request_metrics: RequestMetricsGuard,
}

impl AcceptedCall {
    pub(crate) fn is_unary(&self) -> bool {
        self.method.kind() == Kind::Unary
    }
}

/// The options of a call from its metadata.
struct CallMetadata {
    timeout: Option<Duration>,
    requires_leader: bool,
    credentials: Credentials,
    encoding: Encoding,
}

impl Interceptor {
    /// Ends the streams that have no end of their own, such as watches, with etcd's error
    /// `server stopped`. Other requests in progress are finished.
    pub(crate) fn stop_streams(&self) {
        self.stopping.cancel();
    }

    /// Accepts or rejects a gRPC request. `client` is the common name of the verified client
    /// certificate.
    pub(crate) fn accept(
        &self,
        request: Request<MeteredBody>,
        client: Option<&Arc<str>>,
        connection: &Arc<ConnectionState>,
    ) -> Result<(AcceptedCall, RequestStream), RpcError> {
        let method = Method::find(request.uri().path())?;
        let call = self.intercept(method, request.headers(), client, connection)?;

        if let Some(span) = call.request_metrics.span()
            && let Some(address) = request.extensions().get()
        {
            trace::set_local_address(span, address);
        }

        let request_stream = RequestStream::new(
            request.into_body(),
            self.message_limit,
            call.call_metadata.encoding,
        );
        Ok((call, request_stream))
    }

    /// Executes an accepted gRPC request of a unary method.
    ///
    /// The future of a request contains all futures that it awaits, and is moved to the heap once
    /// for each request. To keep it small, the large futures of rare requests are boxed. The
    /// futures of frequent requests borrow their arguments, and are pinned where they are created.
    pub(crate) async fn respond_unary(
        &self,
        call: &mut AcceptedCall,
        request_stream: &mut RequestStream,
    ) -> Response<Body> {
        let encoding = call.call_metadata.encoding;
        let message = pin!(request_stream.single_message());
        let response = match self.run_unary(call, message).await {
            Ok(response) if response.is_small() => {
                return grpc::unary(response.message, encoding).await;
            }
            Ok(response) => {
                let connection = &call.call_metadata.credentials.connection;
                Box::pin(response.into_large_grpc(encoding, connection)).await
            }
            Err(rpc_error) => Err(rpc_error),
        };
        response.unwrap_or_else(|rpc_error| grpc::status_response(&rpc_error.into()))
    }

    /// Executes an accepted gRPC request of a streaming method.
    pub(crate) fn respond_stream(
        self: Arc<Self>,
        call: AcceptedCall,
        request_stream: RequestStream,
    ) -> impl Future<Output = Response<Body>> {
        let counters = self.metrics.method(call.method).clone();
        let request_stream = request_stream.with_metrics(counters.clone());
        grpc::streamed(counters, call.call_metadata.encoding, move |sink| {
            self.run_stream(call, request_stream, sink).err_into()
        })
    }

    /// Starts the metrics and the span of a call, and accepts or rejects it. `metadata` are the
    /// headers of the gRPC request.
    pub(crate) fn intercept(
        &self,
        method: Method,
        metadata: &HeaderMap,
        client: Option<&Arc<str>>,
        connection: &Arc<ConnectionState>,
    ) -> Result<AcceptedCall, RpcError> {
        let mut request_metrics = RequestMetricsGuard::start(self.metrics.method(method));
        if let Some(tracer) = self.tracing.tracer() {
            request_metrics.trace(tracer.call_span(method, metadata));
        }

        match self.read_call_metadata(method, metadata, client, connection) {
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

    /// Parses the metadata of a call, and rejects the call if this member cannot serve it now.
    fn read_call_metadata(
        &self,
        method: Method,
        metadata: &HeaderMap,
        client: Option<&Arc<str>>,
        connection: &Arc<ConnectionState>,
    ) -> Result<CallMetadata, RpcError> {
        let status = self.status.borrow();
        if status.is_learner && method.on_learner() == OnLearner::Rejected {
            return Err(error::NOT_SUPPORTED_FOR_LEARNER);
        }
        read_only::check_method(&self.authorizer.node, method)?;

        let metadata = Metadata::read(metadata)?;
        self.metrics
            .count_version(method.kind(), metadata.client_version);
        connection.count_request(metadata.token, |token| self.authorizer.known_user(token));

        // A member whose files are too damaged to serve also reports that it has no leader. A
        // client that does not require a leader is therefore checked against the damage here.
        if !status.has_leader() {
            if !metadata.requires_leader {
                check_damage(&self.authorizer.node, method)?;
            } else if method.kind() == Kind::Unary {
                // A stream is not rejected here, because `run_stream` first waits for an election.
                return Err(error::NO_LEADER);
            }
        }

        Ok(CallMetadata {
            timeout: metadata.timeout,
            requires_leader: metadata.requires_leader,
            credentials: Credentials {
                token: metadata.token.cloned(),
                // The certificate of a gateway does not identify the user behind it.
                common_name: client.filter(|_| !metadata.from_gateway).cloned(),
                requires_auth: metadata.requires_auth,
                connection: connection.clone(),
            },
            encoding: metadata.encoding,
        })
    }

    /// Runs a unary call within its timeout, and records its result. `message` resolves when the
    /// request is fully received.
    pub(crate) async fn run_unary(
        &self,
        call: &mut AcceptedCall,
        message: impl Future<Output = Result<Bytes, grpc::Status>>,
    ) -> LargeReply {
        let method = call.method;
        let call_metadata = &call.call_metadata;
        let request_metrics = &mut call.request_metrics;
        let credentials = &call_metadata.credentials;
        let mut slow_log =
            SlowRequestGuard::new(&self.slow_log, credentials, method, request_metrics.since());

        let result = {
            let handle = pin!(self.handle(method, credentials, message, &mut slow_log));
            let handle = trace::with_span(request_metrics.span(), handle);
            match call_metadata.timeout {
                None => handle.await,
                // tokio's `timeout` would not fail a future that is immediately ready.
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
        let took = request_metrics.finish(code);
        credentials
            .connection
            .count(|client| client.microseconds.add(took.as_micros() as u64));
        slow_log.finish(took, code, result.as_ref().ok());
        result
    }

    /// Waits for the request of a unary call, and passes it to its handler.
    async fn handle(
        &self,
        method: Method,
        credentials: &Credentials,
        message: impl Future<Output = Result<Bytes, grpc::Status>>,
        slow_log: &mut SlowRequestGuard<'_>,
    ) -> LargeReply {
        let message = message.await?;
        self.authorizer.check_auth_enabled(credentials)?;
        slow_log.set_request(&message);
        let counters = self.metrics.method(method);
        counters.received(message.len());

        let limits = self.authorizer.node.limits();
        let span = self.tracing.unary_span(method, &message, limits);
        let response = pin!(self.services.call(method, credentials, message));
        let response = trace::with_span(span.as_ref(), response).await?;
        counters.sent(response.len());

        // A client that may read or write keys gets priority in the budget for requests.
        if matches!(
            method,
            Method::Put | Method::Range | Method::Txn | Method::DeleteRange
        ) {
            credentials.connection.requests.mark_served();
        }
        Ok(response)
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

        // If the leader was just lost, the stream waits for up to one election timeout for a new
        // one.
        if call_metadata.requires_leader {
            let status = self.status.clone();
            let checks = self.leaderless_checks.clone();
            if !leader_monitor::wait_for_election(status, checks).await {
                request_metrics.finish(error::NO_LEADER.code());
                return Err(error::NO_LEADER);
            }
        }

        let stream = self
            .services
            .stream(method, &call_metadata.credentials, request_stream, sink);
        let stream = trace::with_span(request_metrics.span(), stream);
        // A range and a snapshot end by themselves, so they may finish while the server stops.
        let is_endless = !matches!(method, Method::RangeStream | Method::Snapshot);
        let result = tokio::select! {
            biased;
            () = self.stopping.cancelled(), if is_endless => Err(error::STOPPED),
            rpc_error = self.authorizer.wait_auth_disabled(&call_metadata.credentials) => Err(rpc_error),
            rpc_error = self.wait_unavailable(method, call_metadata.requires_leader) => Err(rpc_error),
            () = wait_timeout(call_metadata.timeout, request_metrics.since()) => Err(error::CONTEXT_DEADLINE_EXCEEDED),
            result = stream => result,
        };

        request_metrics.finish(result.as_ref().map_or_else(RpcError::code, |()| Code::Ok));
        result
    }

    /// Resolves when a stream must end, so that its client moves to another member. That is the
    /// case if the member has had no leader for some time, and either the stream requires a leader
    /// or the member's files are damaged.
    async fn wait_unavailable(&self, method: Method, requires_leader: bool) -> RpcError {
        loop {
            leader_monitor::wait_leader_lost(self.leaderless_checks.clone()).await;
            if requires_leader {
                return error::NO_LEADER;
            }
            if let Err(rpc_error) = check_damage(&self.authorizer.node, method) {
                return rpc_error;
            }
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
        type Started = (
            &'static Interceptor,
            &'static mut AcceptedCall,
            &'static mut RequestStream,
        );
        let bytes = future_bytes(|(interceptor, call, stream): Started| {
            interceptor.respond_unary(call, stream)
        });
        assert!(bytes <= 2560, "{bytes} bytes");
    }
}
