//! Tests the spans of requests.

use metastore_api::RequestTracer;
use metastore_proto::etcdserverpb::{CompactionRequest, RangeRequest, TxnRequest};
use metastore_proto::requests::put;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::{Status, TracerProvider};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{InMemorySpanExporter, Sampler, SdkTracerProvider, SpanData};
use tonic::Request;

use crate::fixture::{TestServer, api_options};

/// The `traceparent` of a client with a sampled span.
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Starts a member that creates spans if the client does, and returns their exporter.
async fn traced() -> (TestServer, InMemorySpanExporter) {
    let spans = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(spans.clone())
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)))
        .build();
    let tracer = BoxedTracer::new(Box::new(provider.tracer("api")));
    let mut options = api_options();
    options.tracing = Some(RequestTracer::new(tracer, TraceContextPropagator::new()));
    (TestServer::start_with(options).await, spans)
}

fn with_parent<T>(parent: &'static str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let parent = parent.parse().expect("metadata");
    request.metadata_mut().insert("traceparent", parent);
    request
}

fn find_span<'a>(spans: &'a [SpanData], name: &str) -> &'a SpanData {
    let span = spans.iter().find(|span| span.name == name);
    span.unwrap_or_else(|| panic!("{name} is not among {spans:?}"))
}

#[tokio::test]
async fn spans_of_a_traced_call_are_children_of_the_client_span() {
    let (server, spans) = traced().await;
    let mut kv = server.kv().await;
    let put = put("a-key", "hidden");
    kv.put(with_parent(PARENT, put)).await.expect("put");
    let spans = spans.get_finished_spans().expect("spans");
    let (call, put) = (
        find_span(&spans, "etcdserverpb.KV/Put"),
        find_span(&spans, "put"),
    );
    assert_eq!(call.parent_span_id.to_string(), "b7ad6b7169203331");
    assert_eq!(put.parent_span_id, call.span_context.span_id());
    let events: Vec<_> = put.events.iter().map(|event| &event.name[..]).collect();
    assert_eq!(events, ["Send raft proposal", "Receive raft result"]);
    let text = format!("{spans:?}");
    assert!(text.contains("a-key") && !text.contains("hidden"), "{text}");
}

#[tokio::test]
async fn calls_that_are_not_sampled_have_no_spans() {
    let (server, spans) = traced().await;
    let mut kv = server.kv().await;
    let untraced = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
    kv.range(with_parent(untraced, RangeRequest::default()))
        .await
        .expect_err("no key");
    kv.txn(TxnRequest::default()).await.expect("an empty txn");
    assert_eq!(spans.get_finished_spans().expect("spans"), []);
}

#[tokio::test]
async fn spans_of_rejected_calls_have_a_code_and_only_server_faults_are_errors() {
    let (server, spans) = traced().await;
    let mut kv = server.kv().await;
    let future = CompactionRequest {
        revision: 1 << 40,
        physical: false,
    };
    kv.compact(with_parent(PARENT, future))
        .await
        .expect_err("a future revision");
    let spans = spans.get_finished_spans().expect("spans");
    let call = find_span(&spans, "etcdserverpb.KV/Compact");
    assert!(format!("{:?}", call.attributes).contains("OUT_OF_RANGE"));
    assert_eq!(call.status, Status::Unset);
}
