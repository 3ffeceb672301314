//! Clusters on local volumes, whose nodes are drained, cut off, powered off and deleted.

mod change_archive;
mod drains;
mod members;
mod rescues;
mod volumes;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use metastore_kubernetes_tests::{Cluster, Pool, Worker, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// Starts a cluster with one member on each of three new nodes.
fn start_apart(name: &str, pool: &Pool) -> Result<Cluster> {
    pool.add_all(&ZONES)?;
    let scheduling = pool.scheduling(json!({ "nodes": "Required" }));
    Cluster::start(name, json!({ "scheduling": scheduling }))
}

/// Waits until the message of a condition contains a text, and returns the message.
fn wait_for_message(cluster: &Cluster, type_: &str, text: &str) -> Result<String> {
    let object = format!("metastorecluster/{}", cluster.name());
    let output = format!("--output=jsonpath={{.status.conditions[?(@.type=='{type_}')].message}}");
    let message = wait_until(&format!("{type_}: {text}"), TIMEOUT, || {
        Ok(Some(kubectl(&["get", &object, &output])?).filter(|message| message.contains(text)))
    });
    message.with_context(|| cluster.description())
}

/// Waits until the status shows a voter on each of these nodes.
fn wait_for_voters_on(cluster: &Cluster, workers: &[Worker]) -> Result<()> {
    let result = wait_until(&format!("voters on {workers:?}"), TIMEOUT, || {
        let object = cluster.object()?;
        let members = object["status"]["members"].as_array().into_iter().flatten();
        let votes = |member: &&Value| member["role"] == "Leader" || member["role"] == "Follower";
        let nodes: BTreeSet<_> = members
            .filter(votes)
            .filter_map(|member| member["node"].as_str())
            .collect();
        Ok(workers
            .iter()
            .all(|worker| nodes.contains(worker.name()))
            .then_some(()))
    });
    result.with_context(|| cluster.description())?;
    cluster.wait_until_settled(3, TIMEOUT)
}
