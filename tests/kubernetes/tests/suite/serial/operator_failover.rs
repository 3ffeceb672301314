//! Operators are removed and replaced while the members continue to run.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, OPERATOR, StoppedOperator, TwoOperators, UninstalledChart, apply, find,
    kubectl, wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Namespace of an application that uses a cluster of another namespace.
const APPLICATION: &str = "e2e-forgotten";

#[test]
fn members_run_on_without_the_chart_and_are_adopted_when_it_returns() -> Result<()> {
    let cluster = Cluster::start("adopted", json!({}))?;
    let (members, runs) = (cluster.members()?, cluster.runs(3)?);
    let writer = cluster.write()?;
    let uninstalled_chart = UninstalledChart::uninstall()?;
    ensure!(cluster.runs(3)? == runs, "pods have gone with the operator");
    drop(uninstalled_chart);
    // The new operator detects a change, and restarts no member for it.
    cluster.change(&json!({ "clientService": { "annotations": { "seen": "again" } } }))?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;
    ensure!(cluster.members()? == members, "{:?}", cluster.members()?);
    ensure!(cluster.runs(3)? == runs, "pods were restarted for it");
    Ok(())
}

#[test]
fn a_standby_operator_takes_over_after_the_active_one_is_killed() -> Result<()> {
    let cluster = Cluster::start("inherited", json!({ "replicas": 1 }))?;
    let writer = cluster.write()?;
    let operators = TwoOperators::start()?;
    cluster.scale(3)?;
    cluster.wait_for("condition=Progressing", Duration::from_secs(60))?;
    operators.kill_leader()?;
    cluster.wait_until_settled(3, 2 * TIMEOUT)?;
    writer.finish()
}

#[test]
fn certificates_of_a_cluster_that_was_deleted_without_an_operator_are_removed() -> Result<()> {
    let application = format!("--namespace={APPLICATION}");
    let read_data = || -> Result<Value> {
        let secret = kubectl(&["get", "secret/web", &application, "--output=json"])?;
        Ok(serde_json::from_str::<Value>(&secret)?["data"].take())
    };
    create_application(&application)?;
    let cluster = Cluster::create("forgotten", json!({ "replicas": 1 }))?;
    apply(&json!({
        "apiVersion": "metastore.io/v1beta1",
        "kind": "MetaStoreUser",
        "metadata": { "name": "forgotten-web" },
        "spec": {
            "clusterName": cluster.name(),
            "certificateSecretName": "web",
            "certificateSecretNamespace": APPLICATION,
        },
    }))?;
    wait_until("a certificate", TIMEOUT, || {
        Ok(read_data()?["tls.key"].is_string().then_some(()))
    })?;

    let stopped_operator = StoppedOperator::stop()?;
    let user = "metastoreuser/forgotten-web";
    kubectl(&["delete", "metastorecluster/forgotten", user])?;
    let has_certificate = read_data()?["tls.key"].is_string();
    ensure!(has_certificate, "it was removed without an operator");
    drop(stopped_operator);
    wait_until("a Secret without a certificate", TIMEOUT, || {
        Ok(read_data()?.is_null().then_some(()))
    })?;
    wait_until("no record of certificates", TIMEOUT, || {
        let record = find("configmap/forgotten-user-secrets")?;
        Ok(record.is_none().then_some(()))
    })?;
    kubectl(&["delete", "namespace", APPLICATION, "--wait=false"]).map(drop)
}

/// Creates the namespace of the application with an empty Secret, in which the operator may store the certificate of a user.
fn create_application(namespace: &str) -> Result<()> {
    kubectl(&["create", "namespace", APPLICATION])?;
    let consent = json!({ "metastore.io/certificate-of": format!("{NAMESPACE}/forgotten-web") });
    let metadata = json!({ "name": "web", "namespace": APPLICATION, "annotations": consent });
    apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata }))?;
    let role = "create role certificates --verb=get,patch --resource=secrets --resource-name=web";
    let operator = format!("--serviceaccount={NAMESPACE}:{OPERATOR}");
    let binding = format!("create rolebinding certificates --role=certificates {operator}");
    for command in [role, &binding] {
        let arguments: Vec<_> = command.split(' ').chain([namespace]).collect();
        kubectl(&arguments)?;
    }
    Ok(())
}
