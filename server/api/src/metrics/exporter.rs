//! Collects the metrics of all parts of a member for `/metrics`.

use std::sync::Arc;

use metastore_grpc::RequestBudget;
use metastore_metrics::{Collect, Scrape, report};
use metastore_node::Node;

use super::{CallMetrics, Metrics, process};
use crate::response_budget::ResponseBudget;

/// A feature gate and its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    pub name: String,
    /// The maturity of the feature in etcd: `ALPHA`, `BETA` or empty.
    pub stage: String,
    pub enabled: bool,
}

pub(crate) struct Exporter {
    pub(crate) node: Node,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) calls: Arc<CallMetrics>,
    pub(crate) requests: Arc<RequestBudget>,
    pub(crate) responses: Arc<ResponseBudget>,
    pub(crate) features: Vec<Feature>,
    pub(crate) dropped_log_lines: fn() -> u64,
}

impl Collect for Exporter {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.node.collect_metrics(scrape);
        self.metrics.collect_metrics(scrape);
        self.calls.collect_metrics(scrape);
        self.requests.collect_metrics(scrape);
        self.responses.collect_metrics(scrape);
        process::collect_metrics(scrape);

        let features = self.features.iter();
        let features = features.map(|gate| ([&gate.name, &gate.stage], gate.enabled));
        let memory = self.node.required_memory(self.metrics.connections.get());
        report! { scrape,
            Gauge "etcd_server_feature_enabled" ["name", "stage"] = features, "Whether or not a feature is enabled. 1 is enabled, 0 is not.";
            Gauge "metastore_memory_required_bytes" = memory, "Bytes of memory that the member needs for its current content and clients.";
            Counter "metastore_log_dropped_lines_total" = (self.dropped_log_lines)(), "Log lines that were dropped because an output was too slow or failed.";
        }
    }
}
