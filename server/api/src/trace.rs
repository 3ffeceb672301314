//! Creates the OpenTelemetry spans of requests, with etcd's names (`--enable-distributed-tracing`).
//!
//! The interceptor starts one span for each gRPC call, like `otelgrpc`. That span contains one for
//! the operation, such as `put`. The steps of the operation, such as the proposal to raft, are
//! events in the current span.
//!
//! Guarantees: disabled tracing costs one check of an `Option`. The span of a call is a child of
//! the client's span in the header `traceparent`. Spans contain keys, truncated to
//! [`operation::KEY_BYTES`], but never values, passwords or tokens.

mod operation;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::Either;
use http::HeaderMap;
use metastore_grpc::Code;
use metastore_node::Limits;
use opentelemetry::context::{FutureExt, WithContext};
use opentelemetry::global::BoxedTracer;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};

use crate::rpc::Method;
pub(crate) use operation::{Operation, lease_renewal, range_stream, watch};

/// Creates the spans of the API.
pub struct RequestTracer {
    tracer: BoxedTracer,
    propagator: Box<dyn TextMapPropagator + Send + Sync>,
}

/// A recorded span with its parents. It ends when the last copy is dropped.
pub(crate) type Span = Context;

impl RequestTracer {
    /// Creates spans with `tracer`. `propagator` reads their parents from the metadata of a
    /// request.
    pub fn new(
        tracer: BoxedTracer,
        propagator: impl TextMapPropagator + Send + Sync + 'static,
    ) -> Self {
        let propagator = Box::new(propagator);
        Self { tracer, propagator }
    }

    /// Creates the span of a gRPC call, if the client or the sampling rate selects it.
    pub(crate) fn call_span(&self, method: Method, headers: &HeaderMap) -> Option<Span> {
        let empty = Context::new();
        let parent = self
            .propagator
            .extract_with_context(&empty, &Metadata(headers));

        let name = format!("{}/{}", method.service(), method.name());
        let attributes = [
            KeyValue::new("rpc.method", name.clone()),
            KeyValue::new("rpc.system.name", "grpc"),
        ];
        let builder = self.tracer.span_builder(name).with_kind(SpanKind::Server);
        self.start(builder.with_attributes(attributes), &parent)
    }

    /// Creates a child of the current span, if a span is being recorded.
    fn child_span(&self, operation: impl FnOnce() -> Option<Operation>) -> Option<Span> {
        let call = Context::current();
        if !call.span().is_recording() {
            return None;
        }
        let Operation { name, attributes } = operation()?;
        let builder = self.tracer.span_builder(name).with_attributes(attributes);
        self.start(builder, &call)
    }

    /// Starts a span. Returns `None` if the sampler does not record it.
    fn start(&self, builder: opentelemetry::trace::SpanBuilder, parent: &Context) -> Option<Span> {
        let span = parent.with_span(builder.start_with_context(&self.tracer, parent));
        span.span().is_recording().then_some(span)
    }
}

/// Adds the address at which the server has received a call to the span of that call.
pub(crate) fn set_local_address(span: &Span, address: &SocketAddr) {
    span.span().set_attributes([
        KeyValue::new("server.address", address.ip().to_string()),
        KeyValue::new("server.port", i64::from(address.port())),
    ]);
}

/// The tracer, if tracing is enabled.
#[derive(Clone)]
pub(crate) struct Tracing(Option<Arc<RequestTracer>>);

impl Tracing {
    pub(crate) fn new(tracer: Option<RequestTracer>) -> Self {
        Self(tracer.map(Arc::new))
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn tracer(&self) -> Option<&RequestTracer> {
        self.0.as_deref()
    }

    /// Creates the span for the operation of a unary call, if etcd has one for this method.
    pub(crate) fn unary_span(
        &self,
        method: Method,
        message: &Bytes,
        limits: &Limits,
    ) -> Option<Span> {
        self.tracer()?
            .child_span(|| operation::of_unary(method, message, limits.max_txn_ops))
    }

    /// Creates the span for an operation on a stream.
    pub(crate) fn span(&self, operation: impl FnOnce() -> Operation) -> Option<Span> {
        self.tracer()?.child_span(|| Some(operation()))
    }

    /// Adds an event to the current span, if there is one.
    pub(crate) fn add_event(&self, step: &'static str) {
        if self.is_enabled() {
            Context::map_current(|context| context.span().add_event(step, Vec::new()));
        }
    }
}

/// Makes `span` the current span whenever `future` is polled.
pub(crate) fn with_span<F: Future>(span: Option<&Span>, future: F) -> Either<F, WithContext<F>> {
    match span {
        None => Either::Left(future),
        Some(span) => Either::Right(future.with_context(span.clone())),
    }
}

/// Ends the span of a call with `code`.
pub(crate) fn end_with_status(span: &Span, code: Code) {
    let span = span.span();
    span.set_attribute(KeyValue::new(
        "rpc.response.status_code",
        STATUS[code as usize],
    ));

    // Only these codes mark the span as failed. The others are caused by the client (`serverStatus`
    // of `otelgrpc`).
    if matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    ) {
        span.set_status(Status::error(code.name()));
    }

    span.end();
}

/// The names of the codes in OpenTelemetry's conventions, indexed by their numbers.
const STATUS: [&str; Code::COUNT] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Provides the headers of a request to propagators.
struct Metadata<'a>(&'a HeaderMap);

impl Extractor for Metadata<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}
