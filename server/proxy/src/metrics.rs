//! The metrics of the proxy itself, with etcd's names (`server/proxy/grpcproxy/metrics.go`). The
//! services update them, and the endpoint `/proxy/metrics` shows them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use metastore_metrics::{Collect, Counter, Gauge, Scrape, report};

use crate::call_metrics::CallMetrics;

/// The metrics of one proxy.
#[derive(Default)]
pub(crate) struct Metrics {
    /// The counters of the clients' calls.
    pub(crate) calls: Arc<CallMetrics>,
    /// The number of clients' watches that share a watch at a member, without the first client of
    /// each shared watch. It is signed, because a client that leaves can be subtracted a moment
    /// before another one that has arrived is added.
    pub(crate) coalesced_watchers: AtomicI64,
    /// The number of responses that clients have got from a shared watch, without those to the
    /// first client of each shared watch.
    pub(crate) coalesced_events: Counter,
    pub(crate) cached_keys: Gauge,
    pub(crate) cache_hits: Gauge,
    pub(crate) cache_misses: Gauge,
}

impl Collect for Metrics {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let coalesced_watchers = self.coalesced_watchers.load(Ordering::Relaxed);
        report! { scrape,
            Gauge "etcd_grpc_proxy_watchers_coalescing_total" = coalesced_watchers, "Total number of current watchers coalescing";
            Counter "etcd_grpc_proxy_events_coalescing_total" = &self.coalesced_events, "Total number of events coalescing";
            Gauge "etcd_grpc_proxy_cache_keys_total" = &self.cached_keys, "Total number of keys/ranges cached";
            Gauge "etcd_grpc_proxy_cache_hits_total" = &self.cache_hits, "Total number of cache hits";
            Gauge "etcd_grpc_proxy_cache_misses_total" = &self.cache_misses, "Total number of cache misses";
        }
        self.calls.collect_metrics(scrape);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_all_metrics_of_etcd() {
        let metrics = Metrics::default();
        metrics.cache_hits.inc();
        let page = metrics.scrape().to_sorted_text();
        assert!(
            page.contains("\netcd_grpc_proxy_cache_hits_total 1\n"),
            "{page}"
        );
        assert_eq!(page.matches("# TYPE etcd_grpc_proxy_").count(), 5, "{page}");
    }
}
