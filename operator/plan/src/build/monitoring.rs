//! Builds the objects with which Prometheus and Grafana monitor a cluster. Every reconcile pass
//! applies them if they are outdated. The operator does not check in advance whether the CRDs of
//! the Prometheus operator are installed: it finds that out when it applies the objects.

use serde_json::{Value, json};

use super::alerts::groups;
use super::dashboard::dashboard;
use super::{cluster_object, selector};
use crate::ClusterObject;

const MONITORING_API_VERSION: &str = "monitoring.coreos.com/v1";

/// Returns the monitoring objects; none unless the spec enables monitoring. The first is a
/// ConfigMap with a dashboard. A PodMonitor and a PrometheusRule follow, which need the CRDs of the
/// Prometheus operator. `runbooks` is the URL of the page that explains the alerts, or empty.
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
            // A restarted member has another address. Its series continue anyway, because the name
            // of its pod is used as the instance.
            "relabelings": [{ "sourceLabels": ["__meta_kubernetes_pod_name"], "targetLabel": "instance" }],
        }],
    }});
    let rules = json!({ "spec": { "groups": groups(&job, runbooks) } });

    // Grafana's sidecar writes all dashboards into one directory, so the name of the file includes
    // the namespace.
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
