//! The metrics of the proxy itself, with etcd's names (`server/proxy/grpcproxy/metrics.go`). The
//! services update them, and the endpoint `/proxy/metrics` shows them.

use std::sync::Arc;

use prometheus::{IntCounter, IntGauge, Registry, TextEncoder};

use crate::call_metrics::CallMetrics;

/// The metrics of one proxy.
pub(crate) struct Metrics {
    registry: Registry,
    /// The counters of the clients' calls.
    pub(crate) calls: Arc<CallMetrics>,
    /// The number of clients' watches that share a watch at a member, without the first client of
    /// each shared watch.
    pub(crate) coalesced_watchers: IntGauge,
    /// The number of responses that clients have got from a shared watch, without those to the
    /// first client of each shared watch.
    pub(crate) coalesced_events: IntCounter,
    pub(crate) cached_keys: IntGauge,
    pub(crate) cache_hits: IntGauge,
    pub(crate) cache_misses: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(format!("etcd_grpc_proxy_{name}"), help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };

        let coalesced_events = IntCounter::new(
            "etcd_grpc_proxy_events_coalescing_total",
            "Total number of events coalescing",
        )?;
        registry.register(Box::new(coalesced_events.clone()))?;

        Ok(Self {
            coalesced_watchers: gauge(
                "watchers_coalescing_total",
                "Total number of current watchers coalescing",
            )?,
            cached_keys: gauge("cache_keys_total", "Total number of keys/ranges cached")?,
            cache_hits: gauge("cache_hits_total", "Total number of cache hits")?,
            cache_misses: gauge("cache_misses_total", "Total number of cache misses")?,
            coalesced_events,
            calls: Arc::new(CallMetrics::new(&registry)?),
            registry,
        })
    }

    /// Returns all metrics in the text format of Prometheus.
    pub(crate) fn page(&self) -> Result<String, prometheus::Error> {
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_all_metrics_of_etcd() {
        let metrics = Metrics::new().expect("distinct names");
        metrics.cache_hits.inc();
        let page = metrics.page().expect("a page");
        assert!(
            page.contains("\netcd_grpc_proxy_cache_hits_total 1\n"),
            "{page}"
        );
        assert_eq!(page.matches("# TYPE etcd_grpc_proxy_").count(), 5, "{page}");
    }
}
