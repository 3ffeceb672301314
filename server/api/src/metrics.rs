//! The metrics of the client API, and the export of all metrics of the member to Prometheus.
//!
//! The services and the health endpoints record into [`Metrics`]. The [`Exporter`] collects these
//! and all other metrics when a client requests `/metrics`.

mod calls;
mod exporter;
mod process;

use std::time::{Duration, Instant};

use metastore_grpc::{Code, Status};
use metastore_metrics::{BOOLEAN, metrics};
use metastore_node::RequestKind;

pub(crate) use calls::{CallMetrics, RequestMetricsGuard};
pub(crate) use exporter::Exporter;
pub use exporter::Feature;

metrics! {
    pub(crate) struct Metrics {
        connections: Gauge = "metastore_client_connections", "Open connections of clients.";
        requests: HistogramVec<2>(0.001, 2.0, 14, [("type", RequestKind::NAMES), ("success", BOOLEAN)]) = "etcd_server_request_duration_seconds", "Response latency distribution in seconds for each type.";
        ranges: HistogramVec<1>(0.0001, 2.0, 20, [("success", BOOLEAN)]) = "etcd_server_range_duration_seconds", "The latency distributions of txn.Range";
        stream_failures: CounterVec<2>(["API", "Type"]) = "etcd_network_server_stream_failures_total", "The total number of stream failures from the local server.";
        promotion_failures: CounterVec<1>(["Reason"]) = "etcd_server_learner_promote_failures", "The total number of failed learner promotions (likely learner not ready) while this member is leader.";

        watch_events: Histogram(0.001, 2.0, 14) = "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", "The total duration in seconds of running through the send loop watch stream response all events.";
        watch_per_event: Histogram(0.001, 2.0, 14) = "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", "The average duration in seconds of running through the send loop watch stream response, per event.";
        watch_control: Histogram(0.001, 2.0, 14) = "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", "The total duration in seconds of running through the send loop control stream response.";
        watch_progress: Histogram(0.001, 2.0, 14) = "etcd_debugging_server_watch_send_loop_progress_duration_seconds", "The total duration in seconds of running through the progress loop control stream response.";

        health_success: Counter = "etcd_server_health_success", "The total number of successful health checks";
        health_failures: Counter = "etcd_server_health_failures", "The total number of failed health checks";
        check_result: GaugeVec<2>(["type", "name"]) = "etcd_server_healthcheck", "The result of each kind of healthcheck.";
        checks: CounterVec<3>(["type", "name", "status"]) = "etcd_server_healthchecks_total", "The total number of each kind of healthcheck.";
    }
}

impl Metrics {
    /// Records the end of a request that started at `since`, and returns its duration.
    pub(crate) fn record_request(
        &self,
        kind: RequestKind,
        success: bool,
        since: Instant,
    ) -> Duration {
        let took = since.elapsed();
        let labels = [kind as usize, usize::from(success)];
        self.requests.with(labels).observe_duration(took);
        took
    }

    pub(crate) fn record_range(&self, success: bool, since: Instant) {
        let ranges = self.ranges.with([usize::from(success)]);
        ranges.observe_duration(since.elapsed());
    }

    /// Counts a failure to receive a message on a stream of `api`. A client that has disconnected
    /// is not a failure (etcd: `isClientCtxErr`).
    pub(crate) fn stream_failed(&self, api: &str, status: &Status) {
        if !matches!(status.code(), Code::Canceled | Code::DeadlineExceeded) {
            self.stream_failures.with([api, "receive"]).inc();
        }
    }
}
