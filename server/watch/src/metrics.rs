//! Reports the metrics of the watches when `/metrics` is scraped. They are summed up over all
//! streams at that time.

use std::sync::atomic::Ordering;

use metastore_metrics::{Collect, Scrape, report};

use crate::watchable_store::WatchableStore;

impl Collect for WatchableStore {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let counts = self.counts();
        let early_requests = self.core.early_requests.load(Ordering::Relaxed);
        report! { scrape,
            Gauge "etcd_debugging_mvcc_watch_stream_total" = counts.streams, "Total number of watch streams.";
            Gauge "etcd_debugging_mvcc_watcher_total" = counts.watchers, "Total number of watchers.";
            Gauge "etcd_debugging_mvcc_slow_watcher_total" = counts.slow_watchers, "Total number of unsynced slow watchers.";
            Counter "etcd_debugging_mvcc_events_total" = counts.events, "Total number of events sent by this member.";
            Gauge "etcd_debugging_mvcc_pending_events_total" = counts.pending_events, "Total number of pending events to be sent.";
            Counter "metastore_watch_early_progress_total" = early_requests, "Progress notifications that were started for caches of kube-apiserver without their request.";
        }
    }
}
