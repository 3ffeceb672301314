//! Exports the spans of requests to an OpenTelemetry collector, with OTLP over gRPC. A member with
//! `--enable-distributed-tracing` opens the exporter before it serves clients, and closes it
//! afterwards. This follows etcd's `server/embed/config_tracing.go`.
//!
//! A slow or unreachable collector loses spans, but never delays a request. At most 2048 spans
//! wait, and at the exit they get a short time to be sent. The exporter must be opened within a
//! tokio runtime.

use std::time::Duration;

use metastore_api::RequestTracer;
use opentelemetry::KeyValue;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use crate::config;

const INSTRUMENTATION_SCOPE: &str = "go.etcd.io/etcd";

/// Timeout for sending the last spans.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

pub struct TraceExporter(SdkTracerProvider);

impl TraceExporter {
    /// Creates the exporter. It connects when there is something to send.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn open(options: &config::Tracing) -> Result<Self, ExporterBuildError> {
        let exporter = SpanExporter::builder()
            .with_tonic()
            .with_endpoint(format!("http://{}", options.address))
            .build()?;
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource(options))
            .with_sampler(sampler(options.sampled_per_million))
            .build();
        Ok(Self(provider))
    }

    /// Returns the tracer for the client API.
    pub fn tracing(&self) -> RequestTracer {
        let tracer = BoxedTracer::new(Box::new(self.0.tracer(INSTRUMENTATION_SCOPE)));
        RequestTracer::new(tracer, TraceContextPropagator::new())
    }

    /// Sends the waiting spans and stops.
    pub async fn close(self) {
        let closed =
            tokio::task::spawn_blocking(move || self.0.shutdown_with_timeout(SHUTDOWN_TIMEOUT));
        if !matches!(closed.await, Ok(Ok(()))) {
            tracing::warn!("the last spans have not reached the collector");
        }
    }
}

fn resource(options: &config::Tracing) -> Resource {
    let instance = options.instance_id.clone();
    let instance = instance.map(|id| KeyValue::new("service.instance.id", id));
    Resource::builder()
        .with_service_name(options.service_name.clone())
        .with_attributes(instance)
        .build()
}

/// Returns the sampler. If the client has sent a span with its call, the client's decision applies.
/// Other calls are sampled at the given rate.
fn sampler(per_million: u32) -> Sampler {
    let roots = match per_million {
        0 => Sampler::AlwaysOff,
        per_million_calls => Sampler::TraceIdRatioBased(f64::from(per_million_calls) / 1e6),
    };
    Sampler::ParentBased(Box::new(roots))
}
