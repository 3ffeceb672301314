//! Objects for Prometheus and Grafana. The operator finds out when it applies them whether the CRDs
//! of the Prometheus operator are installed.

use serde_json::{Value, json};

use super::alerts::groups;
use super::dashboard::dashboard;
use super::{cluster_object, selector};
use crate::ClusterObject;

const MONITORING_API_VERSION: &str = "monitoring.coreos.com/v1";

/// Returns, if monitoring is enabled, a ConfigMap with a dashboard, and after it a PodMonitor and a
/// PrometheusRule, which need the CRDs of the Prometheus operator. `runbooks` is the URL of the
/// page that explains the alerts, or empty.
///
/// The monitor's name determines the job label, `<namespace>/<cluster>-etcd`: the alert rules and
/// dashboards of etcd select jobs that contain `etcd`.
pub fn monitoring_objects(cluster: &ClusterObject, runbooks: &str) -> Vec<Value> {
    let monitoring = &cluster.spec.monitoring;
    if !monitoring.enabled {
        return Vec::new();
    }
    let name = format!("{}-etcd", cluster.name);
    let job = format!("{}/{name}", cluster.namespace);
    let monitor = json!({ "spec": {
        "selector": { "matchLabels": selector(cluster) },
        "podMetricsEndpoints": [{
            "port": "metrics",
            // A restarted member has another address. With its pod's name as the instance its
            // series continue.
            "relabelings": [{ "sourceLabels": ["__meta_kubernetes_pod_name"], "targetLabel": "instance" }],
        }],
    }});
    let rules = json!({ "spec": { "groups": groups(&job, runbooks) } });
    // The sidecar writes all dashboards into one directory.
    let file = format!("{}-{name}.json", cluster.namespace);
    let board = json!({ "data": { file: dashboard(&job, &cluster.uid).to_string() } });
    let board_name = format!("{name}-dashboard");
    let custom_object =
        |kind, body| cluster_object(cluster, MONITORING_API_VERSION, kind, &name, body);
    let mut objects = vec![
        cluster_object(cluster, "v1", "ConfigMap", &board_name, board),
        custom_object("PodMonitor", monitor),
        custom_object("PrometheusRule", rules),
    ];
    // Grafana's sidecar selects dashboards by this label.
    objects[0]["metadata"]["labels"]["grafana_dashboard"] = json!("1");
    for object in &mut objects {
        for (label, value) in &monitoring.labels {
            object["metadata"]["labels"][label] = json!(value);
        }
    }
    objects
}
