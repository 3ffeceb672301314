//! A cluster of three members with TLS, with clients inside and outside of Kubernetes, and Prometheus.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, NAMESPACE, Prometheus, plugin};
use serde_json::json;

const START_TIMEOUT: Duration = Duration::from_secs(180);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(120);
/// The kubelet must not expand the variable in this prefix.
const LIMITED_PREFIX: &str = "/limited/$(POD_NAME)/";

#[test]
fn three_secured_members_serve_clients_and_prometheus() -> Result<()> {
    let quotas = json!({ "prefixes": [{ "prefix": LIMITED_PREFIX, "bytes": "1Mi", "keys": 1 }] });
    let spec = json!({ "monitoring": { "enabled": true }, "quotas": quotas });
    let cluster = Cluster::create("secured", spec)?;
    cluster.wait_until_settled(3, START_TIMEOUT)?;
    let writer = cluster.write()?;

    cluster.etcdctl(&["put", "greeting", "hello"])?;
    let service = format!("https://{}:2379", cluster.name());
    let read = cluster.etcdctl_in_a_pod(&service, &["get", "greeting", "--print-value-only"])?;
    ensure!(read == "hello\n", "a pod reads {read:?}");
    let members = cluster.etcdctl(&["member", "list"])?;
    ensure!(
        members.lines().count() == 3
            && members
                .lines()
                .all(|line| line.contains("started") && line.ends_with("false")),
        "three voting members were expected:\n{members}"
    );
    let cluster_id = cluster.object()?["status"]["clusterId"].clone();
    ensure!(
        cluster_id.as_str().is_some_and(|id| id.len() == 16),
        "the cluster's id is {cluster_id}"
    );
    check_prefix_quota_and_top(&cluster)?;

    let prometheus = Prometheus::start(&format!("{}-etcd", cluster.name()))?;
    let leaders = prometheus.samples("etcd_server_has_leader==1", 3, SCRAPE_TIMEOUT)?;
    let mut instances = Vec::new();
    for sample in &leaders {
        let labels = &sample["metric"];
        ensure!(
            labels["job"] == format!("{NAMESPACE}/secured-etcd").as_str(),
            "labels: {labels}"
        );
        ensure!(labels["instance"] == labels["pod"], "labels: {labels}");
        instances.push(labels["instance"].as_str().context("no instance")?);
    }
    instances.sort_unstable();
    ensure!(
        instances == ["secured-0", "secured-1", "secured-2"],
        "{instances:?} were scraped"
    );
    writer.finish()
}

fn check_prefix_quota_and_top(cluster: &Cluster) -> Result<()> {
    let put = |name: &str| cluster.etcdctl(&["put", &format!("{LIMITED_PREFIX}{name}"), "x"]);
    put("first")?;
    // The member that gets the next write may not have applied the first one yet.
    let mut results = (0..10).map(|number| put(&number.to_string()));
    let error = results
        .find_map(Result::err)
        .context("the limit has no effect")?;
    ensure!(error.to_string().contains("quota of prefix"), "{error}");
    let top = plugin(&["top", cluster.name(), "-o", "json"])?;
    serde_json::from_str::<serde_json::Value>(&top).context("top prints no JSON")?;
    ensure!(top.contains("/limited/"), "top prints {top}");
    Ok(())
}
