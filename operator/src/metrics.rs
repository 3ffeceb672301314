//! The operator's own Prometheus metrics, and the HTTP server for `/metrics` and `/healthz`. The
//! controllers record their reconcile passes here. The metrics about the state of clusters are in
//! `metrics/clusters.rs`.

mod clusters;
mod listener;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use prometheus::core::{Collector as _, MetricVec, MetricVecBuilder};
use prometheus::{
    Encoder as _, GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, Opts, Registry,
    TextEncoder,
};

use clusters::ClusterMetrics;

#[derive(Clone)]
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) clusters: ClusterMetrics,
    lease: IntGauge,
    durations: HistogramVec,
    failures: IntCounterVec,
    successes: GaugeVec,
    steps: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new() -> prometheus::Result<Self> {
        let registry = Registry::new();
        let durations = HistogramOpts::new(
            "metastore_operator_reconcile_duration_seconds",
            "Duration of a reconcile pass of a cluster.",
        )
        .buckets(vec![0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0]);

        let metrics = Self {
            clusters: ClusterMetrics::register(&registry)?,
            lease: IntGauge::new(
                "metastore_operator_holds_lease",
                "1 if this operator holds the lease and runs the controllers, 0 if it waits for the lease.",
            )?,
            durations: HistogramVec::new(durations, &["namespace"])?,
            failures: IntCounterVec::new(
                Opts::new(
                    "metastore_operator_reconcile_failures_total",
                    "Failed reconcile passes of a cluster, by the source of the error.",
                ),
                &["namespace", "name", "reason"],
            )?,
            successes: GaugeVec::new(
                Opts::new(
                    "metastore_operator_last_successful_reconcile_timestamp_seconds",
                    "Time of a cluster's last successful reconcile pass; until there is one, the start time of the first pass.",
                ),
                &["namespace", "name"],
            )?,
            steps: IntCounterVec::new(
                Opts::new(
                    "metastore_operator_steps_total",
                    "Steps that the operator executed, by their reason.",
                ),
                &["namespace", "name", "reason"],
            )?,
            registry,
        };

        let registry = &metrics.registry;
        registry.register(Box::new(metrics.lease.clone()))?;
        registry.register(Box::new(metrics.durations.clone()))?;
        registry.register(Box::new(metrics.failures.clone()))?;
        registry.register(Box::new(metrics.successes.clone()))?;
        registry.register(Box::new(metrics.steps.clone()))?;
        Ok(metrics)
    }

    /// Records that this operator holds the lease.
    pub(crate) fn set_leader(&self) {
        self.lease.set(1);
    }

    /// Records the start of a reconcile pass. Until a pass of the cluster has succeeded, the start
    /// of the first one is reported as the time of the last success. Without a value, no alert
    /// could detect a cluster whose passes all fail.
    pub(crate) fn reconcile_started(&self, namespace: &str, name: &str, now_seconds: f64) {
        let last = self.successes.with_label_values(&[namespace, name]);
        if last.get() == 0.0 {
            last.set(now_seconds);
        }
    }

    /// Records the duration of a reconcile pass, whether or not it succeeded.
    pub(crate) fn observe_duration(&self, namespace: &str, time: Duration) {
        self.durations
            .with_label_values(&[namespace])
            .observe(time.as_secs_f64());
    }

    pub(crate) fn reconcile_succeeded(&self, namespace: &str, name: &str, now_seconds: f64) {
        self.successes
            .with_label_values(&[namespace, name])
            .set(now_seconds);
    }

    pub(crate) fn reconcile_failed(&self, namespace: &str, name: &str, reason: &str) {
        self.failures
            .with_label_values(&[namespace, name, reason])
            .inc();
    }

    pub(crate) fn count_step(&self, namespace: &str, name: &str, reason: &str) {
        self.steps
            .with_label_values(&[namespace, name, reason])
            .inc();
    }

    pub(crate) fn remove_cluster(&self, namespace: &str, name: &str) {
        remove_series(&self.successes, namespace, name);
        remove_series(&self.failures, namespace, name);
        remove_series(&self.steps, namespace, name);
        self.clusters.remove_cluster(namespace, name);
    }

    fn encode(&self) -> String {
        let mut text = Vec::new();
        match TextEncoder::new().encode(&self.registry.gather(), &mut text) {
            Ok(()) => String::from_utf8_lossy(&text).into_owned(),
            Err(error) => format!("# {error}\n"),
        }
    }
}

/// Removes all series of a metric that belong to one cluster, whatever their other labels.
fn remove_series<T: MetricVecBuilder>(metric: &MetricVec<T>, namespace: &str, name: &str) {
    let families = metric.collect();
    for series in families.iter().flat_map(|family| family.get_metric()) {
        let labels = series.get_label().iter();
        let labels: HashMap<_, _> = labels.map(|label| (label.name(), label.value())).collect();
        if labels.get("namespace") == Some(&namespace) && labels.get("name") == Some(&name) {
            // Another thread may have removed it already.
            drop(metric.remove(&labels));
        }
    }
}

/// Serves `/metrics` and `/healthz` until the process exits.
pub(crate) async fn serve(address: SocketAddr, metrics: Metrics) -> anyhow::Result<()> {
    let listener = listener::listen(address)?;
    let endpoints = Router::new()
        .route("/metrics", get(move || async move { metrics.encode() }))
        .route("/healthz", get(|| async { "ok\n" }));
    Ok(axum::serve(listener, endpoints).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_all_series_of_a_deleted_cluster() {
        let metrics = Metrics::new().unwrap();
        for name in ["orders", "users"] {
            metrics.reconcile_succeeded("shop", name, 1.0);
            metrics.reconcile_failed("shop", name, "kubernetes");
            metrics.reconcile_failed("shop", name, "members");
            metrics.count_step("shop", name, "Updating");
        }
        metrics.remove_cluster("shop", "orders");
        let text = metrics.encode();
        assert!(!text.contains("orders"), "{text}");
        assert_eq!(text.matches(r#"name="users""#).count(), 4, "{text}");
    }

    #[test]
    fn counts_the_first_pass_as_successful_until_one_succeeds() {
        let metrics = Metrics::new().unwrap();
        let last = metrics.successes.with_label_values(&["shop", "orders"]);
        for now in [100.0, 200.0] {
            metrics.reconcile_started("shop", "orders", now);
            metrics.observe_duration("shop", Duration::from_secs(3));
            metrics.reconcile_failed("shop", "orders", "kubernetes");
        }
        assert_eq!(last.get(), 100.0);
        metrics.reconcile_succeeded("shop", "orders", 300.0);
        metrics.reconcile_started("shop", "orders", 400.0);
        assert_eq!(last.get(), 300.0);
        let text = metrics.encode();
        let duration = r#"metastore_operator_reconcile_duration_seconds_sum{namespace="shop"} 6"#;
        assert!(text.contains(duration), "{text}");
    }
}
