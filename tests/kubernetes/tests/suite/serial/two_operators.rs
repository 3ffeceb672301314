//! Two releases of the operator watch one namespace.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, OPERATOR, StoppedOperator, get, helm, install_operator, kubectl, wait,
    wait_until,
};
use serde_json::json;

use crate::TIMEOUT;

const SECOND_NAMESPACE: &str = "--namespace=e2e-second";
const LEASE: &str = "lease/operator.metastore.io";

/// The second release, which is uninstalled when this is dropped.
struct SecondOperator;

impl SecondOperator {
    /// It differs in `watchNodes`, so it would write another status than the first.
    fn install() -> Result<Self> {
        let second = Self;
        install_operator(&[
            SECOND_NAMESPACE,
            "--create-namespace",
            "--set=crds.create=false,replicas=1,fullnameOverride=second,watchNodes=true",
            &format!("--set=watchNamespaces={{{NAMESPACE}}}"),
        ])?;
        Ok(second)
    }
}

impl Drop for SecondOperator {
    fn drop(&mut self) {
        if let Err(error) = helm(&["uninstall", OPERATOR, "--wait", SECOND_NAMESPACE]) {
            eprintln!("failed to uninstall the second operator: {error:#}");
        }
    }
}

#[test]
fn one_of_two_operators_acts_and_the_other_takes_over_when_it_is_gone() -> Result<()> {
    let cluster = Cluster::start("contested", json!({ "replicas": 1 }))?;
    let runs = cluster.runs(1)?;
    let first = format!("{NAMESPACE}/{OPERATOR}");
    let second = SecondOperator::install()?;

    // The event follows two answers of the first operator, which take 20 seconds.
    let mut versions = BTreeSet::new();
    let events = wait_until("an event about the other operator", TIMEOUT, || {
        versions.insert(cluster.object()?["metadata"]["resourceVersion"].to_string());
        let selector = "--field-selector=reason=OtherOperator,involvedObject.name=contested";
        let output = "--output=jsonpath={.items[*].message}";
        let events = kubectl(&["get", "events", selector, output])?;
        Ok((!events.is_empty()).then_some(events))
    })?;
    let names = format!("{first} manages it, and e2e-second/second does nothing");
    ensure!(events.contains(&names), "{events}");
    // The size of the data may still change after the start.
    ensure!(versions.len() <= 3, "the status changes: {versions:?}");
    ensure!(get(LEASE)?["spec"]["holderIdentity"] == first);

    let stopped = StoppedOperator::stop()?;
    expect_manager(&cluster, "e2e-second/second")?;
    drop(stopped);
    drop(second);
    expect_manager(&cluster, &first)?;

    ensure!(cluster.runs(1)? == runs, "the member has restarted");
    kubectl(&["delete", "namespace", "e2e-second", "--wait=false"]).map(drop)
}

/// Waits until an operator holds the Lease, and has reconciled a change.
fn expect_manager(cluster: &Cluster, operator: &str) -> Result<()> {
    let condition = format!("jsonpath={{.spec.holderIdentity}}={operator}");
    wait(LEASE, &condition, TIMEOUT)?;
    cluster.change(&json!({ "clientService": { "annotations": { "seen-by": operator } } }))
}
