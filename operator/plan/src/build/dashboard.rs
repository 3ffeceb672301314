//! The Grafana dashboard for one cluster. `monitoring.rs` puts it into a ConfigMap if the spec
//! enables monitoring. The panels with effects that clients notice come first, and those with
//! possible causes after them.

use serde_json::{Value, json};

struct Panel {
    title: &'static str,
    /// Grafana's name of the unit.
    unit: &'static str,
    /// The PromQL query and the legend of each line. `$job` is replaced with the selector of the
    /// members' series.
    lines: &'static [(&'static str, &'static str)],
}

const PANELS: &[Panel] = &[
    Panel {
        title: "Members that are up, and that have a leader",
        unit: "none",
        lines: &[
            ("count(up{$job} == 1)", "up"),
            ("sum(etcd_server_has_leader{$job})", "with a leader"),
        ],
    },
    Panel {
        title: "Requests",
        unit: "reqps",
        lines: &[(
            "sum by (grpc_method) (rate(grpc_server_started_total{$job, grpc_type=\"unary\"}[5m]))",
            "{{grpc_method}}",
        )],
    },
    Panel {
        title: "Requests that failed",
        unit: "reqps",
        lines: &[(
            "sum by (grpc_method, grpc_code) (rate(grpc_server_handled_total{$job, grpc_type=\"unary\", grpc_code!=\"OK\"}[5m]))",
            "{{grpc_method}} {{grpc_code}}",
        )],
    },
    Panel {
        title: "Watches and streams of watches",
        unit: "none",
        lines: &[
            ("sum(etcd_debugging_mvcc_watcher_total{$job})", "watches"),
            (
                "sum(etcd_debugging_mvcc_watch_stream_total{$job})",
                "streams",
            ),
        ],
    },
    Panel {
        title: "Data, and the quota",
        unit: "bytes",
        lines: &[
            ("etcd_mvcc_db_total_size_in_bytes{$job}", "{{pod}}"),
            ("min(etcd_server_quota_backend_bytes{$job} > 0)", "quota"),
        ],
    },
    Panel {
        title: "Writes that a quota rejected, and compactions at the quota",
        unit: "ops",
        lines: &[
            (
                "sum by (quota) (rate(metastore_quota_rejections_total{$job}[5m]))",
                "rejected: {{quota}}",
            ),
            (
                "sum(rate(metastore_quota_compactions_total{$job}[5m]))",
                "compactions",
            ),
        ],
    },
    Panel {
        title: "Groups: current data, and the share of the quota",
        unit: "bytes",
        lines: &[
            (
                "topk(10, max by (group) (metastore_group_bytes{$job}))",
                "{{group}}",
            ),
            ("min(metastore_group_quota_bytes{$job} > 0)", "share"),
        ],
    },
    Panel {
        title: "Groups: history",
        unit: "bytes",
        lines: &[(
            "topk(10, max by (group) (metastore_group_history_bytes{$job}))",
            "{{group}}",
        )],
    },
    Panel {
        title: "Groups: writes",
        unit: "wps",
        // Each member counts every write, but only its own watchers.
        lines: &[(
            "topk(10, max by (group) (rate(metastore_group_writes_total{$job}[5m])))",
            "{{group}}",
        )],
    },
    Panel {
        title: "Groups: keys",
        unit: "short",
        lines: &[(
            "topk(10, max by (group) (metastore_group_keys{$job}))",
            "{{group}}",
        )],
    },
    Panel {
        title: "Groups: watchers",
        unit: "short",
        lines: &[(
            "topk(10, sum by (group) (metastore_group_watchers{$job}))",
            "{{group}}",
        )],
    },
    Panel {
        title: "Prefixes: used part of their limits",
        unit: "percentunit",
        lines: &[
            (
                "max by (prefix) (metastore_prefix_bytes{$job} / metastore_prefix_quota_bytes{$job})",
                "{{prefix}} bytes",
            ),
            (
                "max by (prefix) (metastore_prefix_keys{$job} / metastore_prefix_quota_keys{$job})",
                "{{prefix}} keys",
            ),
        ],
    },
    Panel {
        title: "Sync of the log: 99 of 100 are faster",
        unit: "s",
        lines: &[(
            "histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{$job}[5m]))",
            "{{pod}}",
        )],
    },
    Panel {
        title: "Answers between members: 99 of 100 are faster",
        unit: "s",
        lines: &[(
            "histogram_quantile(0.99, sum by (pod, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{$job}[5m])))",
            "{{pod}}",
        )],
    },
    Panel {
        title: "Commands that wait, and that failed",
        unit: "none",
        lines: &[
            ("etcd_server_proposals_pending{$job}", "{{pod}} waiting"),
            (
                "increase(etcd_server_proposals_failed_total{$job}[5m])",
                "{{pod}} failed",
            ),
        ],
    },
    Panel {
        title: "Changes of the leader within an hour",
        unit: "none",
        lines: &[(
            "max(increase(etcd_server_leader_changes_seen_total{$job}[1h]))",
            "changes",
        )],
    },
    Panel {
        title: "Bytes from and to clients",
        unit: "Bps",
        lines: &[
            (
                "sum(rate(etcd_network_client_grpc_received_bytes_total{$job}[5m]))",
                "from",
            ),
            (
                "sum(rate(etcd_network_client_grpc_sent_bytes_total{$job}[5m]))",
                "to",
            ),
        ],
    },
    Panel {
        title: "Memory",
        unit: "bytes",
        lines: &[("process_resident_memory_bytes{$job}", "{{pod}}")],
    },
    Panel {
        title: "Processors",
        unit: "none",
        lines: &[("rate(process_cpu_seconds_total{$job}[5m])", "{{pod}}")],
    },
];

/// Panels per row; Grafana's grid has 24 columns.
const COLUMNS: usize = 3;
const WIDTH: usize = 24 / COLUMNS;
const HEIGHT: usize = 8;

/// Returns the dashboard as JSON for Grafana's provisioning. `uid` must be unique among clusters.
pub(super) fn dashboard(job: &str, uid: &str) -> Value {
    let panels: Vec<_> = PANELS
        .iter()
        .enumerate()
        .map(|(index, definition)| panel(index, definition, job))
        .collect();
    json!({
        "uid": uid,
        "title": format!("MetaStore {job}"),
        "tags": ["metastore", "etcd"],
        "schemaVersion": 39,
        "editable": false,
        "refresh": "30s",
        "time": { "from": "now-3h", "to": "now" },
        "templating": { "list": [{ "name": "datasource", "type": "datasource", "query": "prometheus" }] },
        "panels": panels,
    })
}

fn panel(index: usize, panel: &Panel, job: &str) -> Value {
    let source = json!({ "type": "prometheus", "uid": "${datasource}" });
    let selector = format!("job=\"{job}\"");
    let targets = panel.lines.iter().zip('A'..).map(|((query, legend), name)| {
        json!({ "refId": name, "expr": query.replace("$job", &selector), "legendFormat": legend, "datasource": source })
    });
    json!({
        "id": index + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": source,
        "gridPos": { "x": index % COLUMNS * WIDTH, "y": index / COLUMNS * HEIGHT, "w": WIDTH, "h": HEIGHT },
        "fieldConfig": { "defaults": { "unit": panel.unit, "min": 0 }, "overrides": [] },
        "targets": targets.collect::<Vec<_>>(),
    })
}
