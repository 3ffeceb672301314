//! Counts the gRPC calls of the proxy's clients and their messages, with the names of grpc-go's
//! metrics. [`count_call`] is a middleware around all routes of the port for clients.
//!
//! Guarantees: only methods that exist get a label, so clients cannot create metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use metastore_metrics::{Collect, Counter, Reading, Scrape, report};
use metastore_proto::description::Method;
use parking_lot::RwLock;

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

/// The values of the labels `grpc_method`, `grpc_service` and `grpc_type`.
type MethodLabels = [&'static str; 3];

/// The counters of all methods that have been called.
#[derive(Default)]
pub(crate) struct CallMetrics {
    methods: RwLock<BTreeMap<MethodLabels, Arc<MethodCounters>>>,
}

#[derive(Default)]
struct MethodCounters {
    started: Counter,
    /// The finished calls, indexed by their status codes.
    handled: [Counter; CODES.len()],
    received: Arc<Counter>,
    sent: Arc<Counter>,
}

/// A request in progress. It counts as cancelled if it is dropped without a status.
struct Call {
    counters: Arc<MethodCounters>,
    is_handled: bool,
}

/// Counts the gRPC messages in a body, wherever the borders of its chunks are.
struct MessageCounter {
    counter: Arc<Counter>,
    /// The bytes of the next message's prefix that have passed so far.
    prefix: Vec<u8>,
    /// Remaining bytes of the current message.
    remaining: usize,
}

impl CallMetrics {
    /// Returns the counters of a method, and creates them at its first call.
    fn method(&self, labels: MethodLabels) -> Arc<MethodCounters> {
        if let Some(counters) = self.methods.read().get(&labels) {
            return counters.clone();
        }
        self.methods.write().entry(labels).or_default().clone()
    }
}

impl Collect for CallMetrics {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let mut started = Vec::new();
        let mut handled = Vec::new();
        let mut received = Vec::new();
        let mut sent = Vec::new();
        for (&labels, counters) in self.methods.read().iter() {
            started.push((labels, counters.started.get()));
            received.push((labels, counters.received.get()));
            sent.push((labels, counters.sent.get()));

            let [method, service, kind] = labels;
            for (code, counter) in CODES.into_iter().zip(&counters.handled) {
                handled.push(([method, service, kind, code], counter.read_if_used()));
            }
        }

        report! { scrape,
            Counter "grpc_server_started_total" ["grpc_method", "grpc_service", "grpc_type"] = started, "Total number of RPCs started on the server.";
            Counter "grpc_server_handled_total" ["grpc_method", "grpc_service", "grpc_type", "grpc_code"] = handled, "Total number of RPCs completed on the server, regardless of success or failure.";
            Counter "grpc_server_msg_received_total" ["grpc_method", "grpc_service", "grpc_type"] = received, "Total number of RPC stream messages received on the server.";
            Counter "grpc_server_msg_sent_total" ["grpc_method", "grpc_service", "grpc_type"] = sent, "Total number of gRPC stream messages sent by the server.";
        }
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

    let counters = metrics.method([method.name, method.service, kind(method.name)]);
    counters.started.inc();
    let mut received = MessageCounter::new(counters.received.clone());
    let mut sent = MessageCounter::new(counters.sent.clone());
    let mut call = Call {
        counters,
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
            let handled = &self.counters.handled;
            handled.get(code).unwrap_or(&handled[UNKNOWN]).inc();
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.finish(CANCELED);
    }
}

impl MessageCounter {
    fn new(counter: Arc<Counter>) -> Self {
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
            let mut messages = MessageCounter::new(Arc::default());
            for chunk in bytes.chunks(size) {
                messages.count(&Bytes::copy_from_slice(chunk));
            }
            assert_eq!(messages.counter.get(), 3, "chunks of {size}");
        }
    }

    #[test]
    fn a_call_has_one_result() {
        let counters = Arc::new(MethodCounters::default());
        let call = || Call {
            counters: counters.clone(),
            is_handled: false,
        };
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
        call().find_status(&trailers);
        drop(call());
        let handled = |code: &str| {
            let code = CODES.iter().position(|name| *name == code);
            counters.handled[code.expect("a status code")].get()
        };
        assert_eq!((handled("OK"), handled("Canceled")), (1, 1));
    }

    #[test]
    fn only_called_methods_and_returned_codes_have_series() {
        let metrics = CallMetrics::default();
        assert_eq!(metrics.scrape().to_sorted_text(), "");

        let counters = metrics.method(["Range", "etcdserverpb.KV", "unary"]);
        counters.started.inc();
        let mut call = Call {
            counters,
            is_handled: false,
        };
        // This is the first number that is no status code.
        call.finish(CODES.len());

        let text = metrics.scrape().to_sorted_text();
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let labels = r#"grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
        let expected = [
            format!(r#"grpc_server_handled_total{{grpc_code="Unknown",{labels}}} 1"#),
            format!("grpc_server_msg_received_total{{{labels}}} 0"),
            format!("grpc_server_msg_sent_total{{{labels}}} 0"),
            format!("grpc_server_started_total{{{labels}}} 1"),
        ];
        assert_eq!(series, expected);
    }
}
