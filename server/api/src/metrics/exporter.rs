//! Collects the metrics of all parts of a member, and converts them to the types of the
//! `prometheus` crate. The [`Exporter`] is registered in the registry that `/metrics` reads.

use std::sync::Arc;

use metastore_grpc::RequestBudget;
use metastore_metrics::{Collect, Family, Kind, Scrape, Value, report};
use metastore_node::Node;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{self, Metric, MetricFamily, MetricType};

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

#[derive(Clone)]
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

impl Collector for Exporter {
    /// Returns no descriptions. The Prometheus registry needs them only to find duplicate names,
    /// and the test that compares the metrics with the documentation finds those, too.
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        to_prometheus(self.scrape())
    }
}

/// Converts metrics for the encoders of the `prometheus` crate. Families without a series are
/// omitted.
pub fn to_prometheus(scrape: Scrape) -> Vec<MetricFamily> {
    let families = scrape.families.iter();
    let families = families.filter(|family| !family.series.is_empty());
    families.map(convert_family).collect()
}

fn convert_family(family: &Family) -> MetricFamily {
    let mut converted = MetricFamily::default();
    converted.set_name(family.name.to_owned());
    converted.set_help(family.help.to_owned());
    converted.set_field_type(match family.kind {
        Kind::Counter => MetricType::COUNTER,
        Kind::Gauge => MetricType::GAUGE,
        Kind::Histogram => MetricType::HISTOGRAM,
    });

    for (values, value) in &family.series {
        let mut labels: Vec<_> = family.labels.iter().zip(values).collect();
        labels.sort_unstable();
        let labels = labels.into_iter().map(|(name, value)| {
            let mut label = proto::LabelPair::default();
            label.set_name((*name).to_owned());
            label.set_value(value.clone());
            label
        });

        let mut metric = convert_value(family.kind, value);
        metric.set_label(labels.collect());
        converted.mut_metric().push(metric);
    }
    converted
}

fn convert_value(kind: Kind, value: &Value) -> Metric {
    let mut metric = Metric::default();
    match value {
        Value::Number(number) if kind == Kind::Counter => {
            let mut counter = proto::Counter::default();
            counter.set_value(*number);
            metric.set_counter(counter);
        }
        Value::Number(number) => {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(*number);
            metric.set_gauge(gauge);
        }
        Value::Histogram(snapshot) => {
            let buckets = snapshot.buckets.iter().map(|&(bound, count)| {
                let mut bucket = proto::Bucket::default();
                bucket.set_upper_bound(bound);
                bucket.set_cumulative_count(count);
                bucket
            });

            let mut histogram = proto::Histogram::default();
            histogram.set_bucket(buckets.collect());
            histogram.set_sample_count(snapshot.count);
            histogram.set_sample_sum(snapshot.sum);
            metric.set_histogram(histogram);
        }
    }
    metric
}
