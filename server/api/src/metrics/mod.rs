//! The metrics of the API, with etcd's names.
//!
//! Counting costs a few relaxed additions. The metric families are created when they are requested.

mod collector;
mod family;
mod member;
mod method;
mod process;
mod table;
mod timing;
mod versions;

use std::sync::Arc;

use metastore_grpc::{Code, MethodCounters, Status};
use prometheus::{
    Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
};

use crate::error::RpcError;
use crate::rpc::{Kind, Method};
pub use member::Feature;
pub(crate) use member::{history_bytes, register_member, required_memory};
pub use method::RequestMetricsGuard;
pub use timing::{RequestDurations, RequestKind};
use versions::ClientVersions;

/// All metrics of the API.
pub struct Metrics {
    methods: Vec<Arc<MethodCounters>>,
    versions: ClientVersions,
    /// Durations of requests and reads.
    pub timing: RequestDurations,
    /// Time until the connection has taken a response with events.
    pub watch_events: Histogram,
    /// The same, divided by the number of events.
    pub watch_per_event: Histogram,
    /// Time until the connection has taken the response to a watch request.
    pub watch_control: Histogram,
    /// Time until the connection has taken a progress notification.
    pub watch_progress: Histogram,
    /// Number of open connections of clients.
    pub connections: IntGauge,
    /// Number of successful requests of `/health`.
    pub health_success: IntCounter,
    /// Number of failed requests of `/health`.
    pub health_failures: IntCounter,
    /// The last result of each check of `/livez` and `/readyz` (labels type and name).
    pub check_result: IntGaugeVec,
    /// Number of runs of each check (labels type, name and status).
    pub checks: IntCounterVec,
    /// Number of streams that failed because of an invalid message (labels API and Type).
    stream_failures: IntCounterVec,
    /// Number of failed promotions of learners (label Reason).
    promotion_failures: IntCounterVec,
}

impl Metrics {
    /// Creates all metrics and adds them to `registry`. `extensive` adds a duration histogram for each method
    /// (`--metrics=extensive`).
    pub fn new(registry: &Registry, extensive: bool) -> Result<Arc<Self>, prometheus::Error> {
        let metrics = Self {
            methods: Method::ALL.iter().map(|_| Arc::default()).collect(),
            versions: ClientVersions::default(),
            timing: RequestDurations::new(registry)?,
            watch_events: watch_histogram(
                registry,
                "watch_stream_duration_seconds",
                "The total duration in seconds of running through the send loop watch stream response all events.",
            )?,
            watch_per_event: watch_histogram(
                registry,
                "watch_stream_duration_per_event_seconds",
                "The average duration in seconds of running through the send loop watch stream response, per event.",
            )?,
            watch_control: watch_histogram(
                registry,
                "control_stream_duration_seconds",
                "The total duration in seconds of running through the send loop control stream response.",
            )?,
            watch_progress: watch_histogram(
                registry,
                "progress_duration_seconds",
                "The total duration in seconds of running through the progress loop control stream response.",
            )?,
            connections: gauge(
                registry,
                "metastore_client_connections",
                "Open connections of clients.",
            )?,
            health_success: counter(
                registry,
                "etcd_server_health_success",
                "The total number of successful health checks",
            )?,
            health_failures: counter(
                registry,
                "etcd_server_health_failures",
                "The total number of failed health checks",
            )?,
            check_result: check_result(registry)?,
            checks: counters(
                registry,
                "etcd_server_healthchecks_total",
                "The total number of each kind of healthcheck.",
                &["type", "name", "status"],
            )?,
            stream_failures: counters(
                registry,
                "etcd_network_server_stream_failures_total",
                "The total number of stream failures from the local server.",
                &["API", "Type"],
            )?,
            promotion_failures: counters(
                registry,
                "etcd_server_learner_promote_failures",
                "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
                &["Reason"],
            )?,
        };
        let metrics = Arc::new(metrics);
        collector::register(&metrics, registry, extensive)?;
        process::register(registry)?;
        Ok(metrics)
    }

    /// Returns the counters of a method.
    pub(crate) fn method(&self, method: Method) -> &Arc<MethodCounters> {
        &self.methods[method as usize]
    }

    /// Counts a request from a client with this version (`etcd_server_client_requests_total`).
    pub(crate) fn client_request(&self, kind: Kind, version: &str) {
        self.versions.count(kind == Kind::Unary, version);
    }
}

impl Metrics {
    /// Counts a connection of a client until the result is dropped.
    pub(crate) fn open_connection(&self) -> OpenConnection {
        self.connections.inc();
        OpenConnection(self.connections.clone())
    }

    /// Counts an invalid message on a stream of `api`. A disconnected client is not a failure (etcd: `isClientCtxErr`).
    pub(crate) fn stream_failed(&self, api: &str, status: &Status) {
        if !matches!(status.code(), Code::Canceled | Code::DeadlineExceeded) {
            let labels = [api, "receive"];
            self.stream_failures.with_label_values(&labels).inc();
        }
    }

    /// Counts a failed promotion of a learner.
    pub(crate) fn promotion_failed(&self, rpc_error: &RpcError) {
        let reason = [rpc_error.text()];
        self.promotion_failures.with_label_values(&reason).inc();
    }
}

/// An open connection of a client.
pub(crate) struct OpenConnection(IntGauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn counter(registry: &Registry, name: &str, help: &str) -> Result<IntCounter, prometheus::Error> {
    let counter = IntCounter::new(name, help)?;
    registry.register(Box::new(counter.clone()))?;
    Ok(counter)
}

fn gauge(registry: &Registry, name: &str, help: &str) -> Result<IntGauge, prometheus::Error> {
    let gauge = IntGauge::new(name, help)?;
    registry.register(Box::new(gauge.clone()))?;
    Ok(gauge)
}

fn counters(
    registry: &Registry,
    name: &str,
    help: &str,
    labels: &[&str],
) -> Result<IntCounterVec, prometheus::Error> {
    let counters = IntCounterVec::new(Opts::new(name, help), labels)?;
    registry.register(Box::new(counters.clone()))?;
    Ok(counters)
}

fn check_result(registry: &Registry) -> Result<IntGaugeVec, prometheus::Error> {
    let options = Opts::new(
        "etcd_server_healthcheck",
        "The result of each kind of healthcheck.",
    );
    let gauges = IntGaugeVec::new(options, &["type", "name"])?;
    registry.register(Box::new(gauges.clone()))?;
    Ok(gauges)
}

fn watch_histogram(
    registry: &Registry,
    name: &str,
    help: &str,
) -> Result<Histogram, prometheus::Error> {
    let name = format!("etcd_debugging_server_watch_send_loop_{name}");
    let buckets = prometheus::exponential_buckets(0.001, 2.0, 14)?;
    let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?;
    registry.register(Box::new(histogram.clone()))?;
    Ok(histogram)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrape(registry: &Registry) -> String {
        prometheus::TextEncoder::new()
            .encode_to_string(&registry.gather())
            .expect("encodes")
    }

    #[test]
    fn requests_are_counted_under_the_names_of_etcd() {
        let registry = Registry::new();
        let metrics = Metrics::new(&registry, false).expect("registers");
        let mut guard = RequestMetricsGuard::start(metrics.method(Method::Put));
        metrics.method(Method::Put).received(10);
        metrics.method(Method::Put).sent(20);
        guard.finish(Code::Ok);
        metrics.client_request(Kind::Unary, "3.6");
        let text = scrape(&registry);
        let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
        for line in [
            format!("grpc_server_started_total{{{labels}}} 1"),
            format!("grpc_server_msg_received_total{{{labels}}} 1"),
            format!("grpc_server_msg_sent_total{{{labels}}} 1"),
            format!(r#"grpc_server_handled_total{{grpc_code="OK",{labels}}} 1"#),
            format!(r#"grpc_server_handled_total{{grpc_code="Internal",{labels}}} 0"#),
            "etcd_network_client_grpc_received_bytes_total 10".to_owned(),
            "etcd_network_client_grpc_sent_bytes_total 20".to_owned(),
            r#"etcd_server_client_requests_total{client_api_version="3.6",type="unary"} 1"#
                .to_owned(),
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line} is missing in:\n{text}"
            );
        }
        assert!(
            !text.contains("v3lockpb.Lock"),
            "etcd shows a lock only once it is used"
        );
    }

    #[test]
    fn dropped_requests_count_as_cancelled() {
        let counters = Arc::new(MethodCounters::default());
        drop(RequestMetricsGuard::start(&counters));
        assert_eq!(counters.handled(Code::Canceled), 1);
    }
}
