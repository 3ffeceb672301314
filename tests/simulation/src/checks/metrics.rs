//! Checks that the queues and caches of a member stay small, by the metrics that it exports.

use anyhow::{Result, ensure};
use prometheus::proto::MetricFamily;

/// The maximum values. The clients of a simulation send some hundred requests per second at most, and watch a few ranges,
/// so more means that a member does not release something.
const LIMITS: [(&str, f64); 7] = [
    ("etcd_debugging_mvcc_pending_events_total", 10_000.0),
    ("etcd_debugging_mvcc_watch_stream_total", 200.0),
    ("etcd_debugging_mvcc_watcher_total", 200.0),
    ("etcd_mvcc_db_open_read_transactions", 20.0),
    ("etcd_server_proposals_pending", 1_000.0),
    ("metastore_store_cached_bytes", (40_u64 << 20) as f64),
    ("metastore_store_pending_bytes", (16_u64 << 20) as f64),
];

/// Fails if a metric is missing or exceeds its limit.
pub(crate) fn check(families: &[MetricFamily]) -> Result<()> {
    for (name, limit) in LIMITS {
        let mut named = families.iter().filter(|family| family.name() == name);
        let values = named.next().map(MetricFamily::get_metric);
        let values = values.unwrap_or_default();
        ensure!(!values.is_empty(), "the metric {name} is missing");
        for value in values {
            let value = value.get_gauge().get_value();
            ensure!(value <= limit, "{name} is {value}, more than {limit}");
        }
    }
    Ok(())
}

/// Returns the value of a gauge or a counter without labels.
pub(crate) fn value(families: &[MetricFamily], name: &str) -> Option<f64> {
    let family = families.iter().find(|family| family.name() == name)?;
    let metric = family.get_metric().first()?;
    Some(metric.get_gauge().get_value() + metric.get_counter().get_value())
}

#[cfg(test)]
mod tests {
    use prometheus::{Gauge, Registry};

    use super::*;

    /// Returns the metrics of a member, one of which has this value.
    fn metrics(changed: &str, value: f64) -> Vec<MetricFamily> {
        let registry = Registry::new();
        for (name, _) in LIMITS {
            let gauge = Gauge::new(name, "text").expect("a valid name");
            gauge.set(if name == changed { value } else { 1.0 });
            registry.register(Box::new(gauge)).expect("a new name");
        }
        registry.gather()
    }

    #[test]
    fn a_growing_queue_is_found() {
        let name = "etcd_server_proposals_pending";
        assert!(check(&metrics(name, 1_000.0)).is_ok());
        let error = check(&metrics(name, 1_001.0)).expect_err("too many");
        assert!(error.to_string().starts_with(name), "{error}");
        assert!(check(&[]).is_err(), "no metrics");
    }
}
