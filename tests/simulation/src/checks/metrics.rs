//! Checks that the queues and caches of a member stay small, by the metrics that it exports.

use anyhow::{Result, ensure};
use metastore_metrics::{Family, Value};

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
pub(crate) fn check(families: &[Family]) -> Result<()> {
    for (name, limit) in LIMITS {
        let values = numbers(families, name);
        ensure!(!values.is_empty(), "the metric {name} is missing");
        for value in values {
            ensure!(value <= limit, "{name} is {value}, more than {limit}");
        }
    }
    Ok(())
}

/// Returns the value of a gauge or a counter without labels.
pub(crate) fn value(families: &[Family], name: &str) -> Option<f64> {
    numbers(families, name).first().copied()
}

/// Returns the value of each series of a gauge or a counter.
fn numbers(families: &[Family], name: &str) -> Vec<f64> {
    let named = families.iter().filter(|family| family.name == name);
    let series = named.flat_map(|family| &family.series);
    let numbers = series.filter_map(|(_, value)| match value {
        Value::Number(number) => Some(*number),
        Value::Histogram(_) => None,
    });
    numbers.collect()
}

#[cfg(test)]
mod tests {
    use metastore_metrics::{Kind, Scrape};

    use super::*;

    /// Returns the metrics of a member, one of which has this value.
    fn metrics(changed: &str, value: f64) -> Vec<Family> {
        let mut scrape = Scrape::default();
        for (name, _) in LIMITS {
            let value = if name == changed { value } else { 1.0 };
            scrape.add(Kind::Gauge, name, "text", value);
        }
        scrape.families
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
