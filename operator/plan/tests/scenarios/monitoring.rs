//! Alerts and the dashboard select one cluster, use existing metrics, and are documented.

use metastore_plan::build::monitoring_objects;
use serde_json::Value;

use crate::common::cluster;

const OPERATORS_RULES: &str =
    include_str!("../../../../charts/metastore-operator/templates/monitoring.yaml");
const RUNBOOKS: [&str; 2] = [
    include_str!("../../../../docs/en/runbooks.md"),
    include_str!("../../../../docs/zh/runbooks.md"),
];
const METRICS: &str = include_str!("../../../../docs/en/metrics.md");

fn objects(runbooks: &str) -> Vec<Value> {
    let watched = cluster("{version: 1.0.0, monitoring: {enabled: true}}");
    monitoring_objects(&watched, runbooks)
}

pub(crate) fn rules(runbooks: &str) -> Vec<Value> {
    let rules = &objects(runbooks)[2]["spec"]["groups"][0]["rules"];
    rules.as_array().unwrap().clone()
}

fn queries() -> Vec<String> {
    let text = |value: &Value| value["expr"].as_str().unwrap().to_owned();
    let dashboard = objects("")[0]["data"]["shop-orders-etcd.json"].clone();
    let dashboard: Value = serde_json::from_str(dashboard.as_str().unwrap()).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels
        .iter()
        .flat_map(|panel| panel["targets"].as_array().unwrap());
    rules("").iter().chain(targets).map(text).collect()
}

#[test]
fn every_alert_has_its_page_in_both_languages() {
    let rules = rules("https://docs.example/runbooks.md");
    let cluster_alerts = rules.iter().map(|rule| {
        let (name, page) = (&rule["alert"], &rule["annotations"]["runbook_url"]);
        (name.as_str().unwrap(), page.as_str().unwrap())
    });
    let lines = OPERATORS_RULES.lines().map(str::trim);
    let names = lines
        .clone()
        .filter_map(|line| line.strip_prefix("- alert: "));
    let pages = lines.filter_map(|line| line.strip_prefix("runbook_url: "));
    let alerts: Vec<_> = cluster_alerts.chain(names.zip(pages)).collect();
    assert!(alerts.len() > 20, "{alerts:?}");
    for (name, page) in alerts {
        assert!(page.ends_with(&name.to_lowercase()), "{name}: {page}");
        let heading = format!("## {name}");
        for runbooks in RUNBOOKS {
            assert!(
                runbooks.lines().any(|line| line == heading),
                "no page: {name}"
            );
        }
    }
}

#[test]
fn alerts_link_to_the_configured_page() {
    let page = |runbooks: &str| rules(runbooks)[0]["annotations"]["runbook_url"].clone();
    let named = page("https://docs.example/runbooks.md");
    assert_eq!(named, "https://docs.example/runbooks.md#etcdmembersdown");
    assert!(page("").is_null());
}

#[test]
fn every_query_uses_existing_metrics_of_this_cluster() {
    for query in queries() {
        assert!(!query.contains("$job"), "{query}");
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let metrics = query
            .split_inclusive('{')
            .filter_map(|part| part.strip_suffix('{'))
            .filter_map(|part| part.rsplit(|letter: char| !is_letter(letter)).next());
        for metric in metrics {
            let name = metric.trim_end_matches("_bucket");
            let is_known = name == "up" || METRICS.contains(&format!("| `{name}`"));
            assert!(is_known, "{metric} in {query}");
        }
        let selectors = query.matches("{job=\"shop/orders-etcd\"").count();
        assert_eq!(selectors, query.matches('{').count(), "{query}");
    }
}
