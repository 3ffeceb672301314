//! Distributed tracing: the spans that an OpenTelemetry collector receives.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{delete, get, physical_compaction, put};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::Collector;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};

/// The id of a sampled span of the client.
const CLIENT: &str = "b7ad6b7169203331";
const TRACED: &[(&str, &str)] = &[(
    "traceparent",
    "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
)];

fn spans(data: &TracesData) -> Vec<&Span> {
    let scopes = data
        .resource_spans
        .iter()
        .flat_map(|resource| &resource.scope_spans);
    scopes.flat_map(|scope| &scope.spans).collect()
}

fn format_attributes(attributes: &[KeyValue]) -> String {
    let format_attribute = |attribute: &KeyValue| {
        let value = attribute
            .value
            .as_ref()
            .and_then(|value| value.value.clone());
        let value = match value {
            Some(Value::StringValue(text)) => format!("{text:?}"),
            Some(Value::IntValue(number)) => number.to_string(),
            Some(Value::BoolValue(flag)) => flag.to_string(),
            unsupported => format!("{unsupported:?}"),
        };
        format!("{}={value}", attribute.key)
    };
    attributes
        .iter()
        .map(format_attribute)
        .collect::<Vec<_>>()
        .join(" ")
}

fn hexadecimal(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats each span with its parent, attributes and status.
fn format_spans(spans: &[&Span]) -> Vec<String> {
    let names: BTreeMap<String, &str> = spans
        .iter()
        .map(|span| (hexadecimal(&span.span_id), span.name.as_str()))
        .collect();
    let line = |span: &&Span| {
        let parent = match hexadecimal(&span.parent_span_id).as_str() {
            "" => "nothing",
            CLIENT => "the client's",
            id => names.get(id).copied().unwrap_or("one that is missing"),
        };
        let status_code = span.status.as_ref().map_or(0, |status| status.code);
        let attributes = format_attributes(&span.attributes);
        let (name, span_kind) = (&span.name, span.kind);
        format!("{name} of kind {span_kind} under {parent}: {attributes}; status {status_code}")
    };
    let mut lines: Vec<String> = spans.iter().map(line).collect();
    lines.sort();
    lines
}

/// Restarts the member, which sends its last spans, and returns the received ones.
async fn collect_spans(t: &Session, collector: &Collector) -> Result<TracesData> {
    let mut cluster = t.cluster().await;
    cluster.member(0).stop().await?;
    let data = collector.take();
    cluster.member(0).start().await?;
    Ok(data)
}

async fn send_requests(t: &Session) -> Result<()> {
    let revision = t.put(put("a", "hidden")).await?.header;
    t.range(get("a")).await?;
    t.delete(delete("a")).await?;
    let revision = revision.context("a header")?.revision;
    for revision in [revision, revision + 1000] {
        let request = physical_compaction(revision);
        // The second revision is in the future.
        let _ = t.compact(request).await;
    }
    t.lease_grant(100, 7).await?;
    t.put(put("b", "hidden")).await?;
    Ok(())
}

#[test]
fn spans_of_requests_are_children_of_the_clients_spans() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let (collector, address) = Collector::start().await?;
        let flags = [
            "--enable-distributed-tracing".to_owned(),
            format!("--distributed-tracing-address={address}"),
            "--distributed-tracing-service-name=a-store".to_owned(),
            "--distributed-tracing-instance-id=one".to_owned(),
        ];
        let t = t.restart_with(&flags).await?;
        send_requests(&t.with_metadata(TRACED)).await?;
        t.put(put("c", "not sampled")).await?;
        let data = collect_spans(&t, &collector).await?;
        let text = format!("{data:?}");
        ensure!(!text.contains("hidden"), "a span contains a value: {text}");
        // The port depends on the member.
        let (_, port) = t.url().rsplit_once(':').context("a port")?;
        let port = format!("server.port={port} ");
        for span in format_spans(&spans(&data)) {
            t.record("a span", span.replace(&port, "server.port=its own "));
        }
        let resource = data.resource_spans.first().context("spans")?;
        let attributes =
            format_attributes(&resource.resource.as_ref().context("a resource")?.attributes);
        for expected in ["service.name=\"a-store\"", "service.instance.id=\"one\""] {
            ensure!(attributes.contains(expected), "{expected} in {attributes}");
        }
        Ok(())
    })
}

#[test]
fn calls_without_a_client_trace_are_sampled_at_the_configured_rate() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let (collector, address) = Collector::start().await?;
        for (rate, expected) in [(0, false), (1_000_000, true)] {
            let flags = [
                "--enable-distributed-tracing".to_owned(),
                format!("--distributed-tracing-address={address}"),
                format!("--distributed-tracing-sampling-rate={rate}"),
            ];
            let t = t.restart_with(&flags).await?;
            t.put(put("a", "1")).await?;
            let data = collect_spans(&t, &collector).await?;
            let spans = spans(&data);
            let traced = spans.iter().any(|span| span.name == "etcdserverpb.KV/Put");
            expect("whether a put is traced", traced, expected)?;
        }
        Ok(())
    })
}
