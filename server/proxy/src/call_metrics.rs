//! Counts the gRPC calls of the proxy's clients and their messages, with the names of grpc-go's
//! metrics. [`count_call`] is a middleware around all routes of the port for clients.
//!
//! Guarantees: only methods that exist get a label, so clients cannot create metrics.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use metastore_proto::description::Method;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// The names of the status codes in Go, indexed by their numbers.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const CANCELED: usize = 1;
const UNKNOWN: usize = 2;
const LABELS: [&str; 3] = ["grpc_method", "grpc_service", "grpc_type"];

/// The counters of all methods.
pub(crate) struct CallMetrics {
    started: IntCounterVec,
    handled: IntCounterVec,
    received: IntCounterVec,
    sent: IntCounterVec,
}

/// A request in progress. It counts as cancelled if it is dropped without a status.
struct Call {
    metrics: Arc<CallMetrics>,
    labels: [&'static str; 3],
    is_handled: bool,
}

/// Counts the gRPC messages in a body, wherever the borders of its chunks are.
struct MessageCounter {
    counter: IntCounter,
    /// The bytes of the next message's prefix that have passed so far.
    prefix: Vec<u8>,
    /// Remaining bytes of the current message.
    remaining: usize,
}

impl CallMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str, labels: &[&str]| {
            let counter =
                IntCounterVec::new(Opts::new(format!("grpc_server_{name}"), help), labels)?;
            registry.register(Box::new(counter.clone()))?;
            Ok::<_, prometheus::Error>(counter)
        };

        let [method, service, kind] = LABELS;
        Ok(Self {
            started: counter(
                "started_total",
                "Total number of RPCs started on the server.",
                &LABELS,
            )?,
            handled: counter(
                "handled_total",
                "Total number of RPCs completed on the server, regardless of success or failure.",
                &[method, service, kind, "grpc_code"],
            )?,
            received: counter(
                "msg_received_total",
                "Total number of RPC stream messages received on the server.",
                &LABELS,
            )?,
            sent: counter(
                "msg_sent_total",
                "Total number of gRPC stream messages sent by the server.",
                &LABELS,
            )?,
        })
    }
}

/// Returns the name of a status code in Go.
pub(crate) fn code_name(code: usize) -> &'static str {
    CODES.get(code).unwrap_or(&CODES[UNKNOWN])
}

/// Counts a request and its response while they pass.
pub(crate) async fn count_call(
    State(metrics): State<Arc<CallMetrics>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path().strip_prefix('/');
    let called = path.and_then(|path| path.split_once('/'));
    let Some(method) = called.and_then(|(service, name)| Method::find(service, name)) else {
        return next.run(request).await;
    };

    let labels = [method.name, method.service, kind(method.name)];
    metrics.started.with_label_values(&labels).inc();
    let mut received = MessageCounter::new(metrics.received.with_label_values(&labels));
    let mut sent = MessageCounter::new(metrics.sent.with_label_values(&labels));
    let mut call = Call {
        metrics,
        labels,
        is_handled: false,
    };

    let request = request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                received.count(data);
            }
            frame
        }))
    });

    let response = next.run(request).await;
    call.find_status(response.headers());
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                sent.count(data);
            }
            if let Some(trailers) = frame.trailers_ref() {
                call.find_status(trailers);
            }
            frame
        }))
    })
}

/// Returns the type of a method as grpc-go names it.
fn kind(method: &str) -> &'static str {
    match method {
        "Watch" | "LeaseKeepAlive" => "bidi_stream",
        "Snapshot" | "RangeStream" | "Observe" => "server_stream",
        _ => "unary",
    }
}

impl Call {
    /// Finishes the call if these headers or trailers have its status.
    fn find_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = headers.get("grpc-status") {
            let code = status.to_str().ok().and_then(|status| status.parse().ok());
            self.finish(code.unwrap_or(UNKNOWN));
        }
    }

    /// Counts the call as handled with `code`, unless it is already counted.
    fn finish(&mut self, code: usize) {
        if !std::mem::replace(&mut self.is_handled, true) {
            let code = code_name(code);
            let [method, service, kind] = self.labels;
            let handled = &self.metrics.handled;
            handled
                .with_label_values(&[method, service, kind, code])
                .inc();
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.finish(CANCELED);
    }
}

impl MessageCounter {
    fn new(counter: IntCounter) -> Self {
        Self {
            counter,
            prefix: Vec::new(),
            remaining: 0,
        }
    }

    fn count(&mut self, data: &Bytes) {
        let mut data = data.as_ref();
        while let Some((first, rest)) = data.split_first() {
            if self.remaining > 0 {
                let passed = self.remaining.min(data.len());
                self.remaining -= passed;
                data = &data[passed..];
                continue;
            }

            self.prefix.push(*first);
            data = rest;
            // A complete prefix has a flag, and four bytes with the length of the message.
            if let [_, a, b, c, d] = self.prefix[..] {
                self.remaining = u32::from_be_bytes([a, b, c, d]) as usize;
                self.prefix.clear();
                self.counter.inc();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_messages_in_chunks_of_any_size() {
        let bytes = [&[0, 0, 0, 0, 3, 1, 2, 3][..], &[0; 5], &[0, 0, 0, 0, 1, 9]].concat();
        for size in 1..=bytes.len() {
            let mut messages = MessageCounter::new(IntCounter::new("a", "a").expect("a counter"));
            for chunk in bytes.chunks(size) {
                messages.count(&Bytes::copy_from_slice(chunk));
            }
            assert_eq!(messages.counter.get(), 3, "chunks of {size}");
        }
    }

    #[test]
    fn a_call_has_one_result() {
        let registry = Registry::new();
        let metrics = Arc::new(CallMetrics::new(&registry).expect("distinct names"));
        let labels = ["Range", "etcdserverpb.KV", "unary"];
        let call = || Call {
            metrics: metrics.clone(),
            labels,
            is_handled: false,
        };
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
        call().find_status(&trailers);
        drop(call());
        let handled = |code: &str| {
            let [method, service, kind] = labels;
            let handled = metrics
                .handled
                .with_label_values(&[method, service, kind, code]);
            handled.get()
        };
        assert_eq!((handled("OK"), handled("Canceled")), (1, 1));
    }
}
