//! Control planes of kubeadm that store their objects in MetaStore. Their pods use fixed ports of the node.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, ControlPlane, wait_until};
use serde_json::json;

use crate::TIMEOUT;

#[test]
#[ignore = "needs the lab's node: its kubelet runs the static pods of kubeadm"]
fn a_member_runs_in_the_static_pod_of_etcd() -> Result<()> {
    let control_plane = ControlPlane::with_member_as_etcd()?;
    let version = control_plane.exec_in_etcd(&["etcd", "--version"])?;
    ensure!(version.contains("MetaStore Version"), "{version}");

    // The requests of `kubeadm join` and `kubeadm reset`. No member uses this port.
    let learner = ["--learner", "--peer-urls=https://127.0.0.1:2390"];
    let added = control_plane.etcdctl(&[&["member", "add", "next"][..], &learner].concat())?;
    let id = added.split_whitespace().nth(1).context("no member id")?;
    let members = control_plane.etcdctl(&["member", "list"])?;
    ensure!(members.lines().count() == 2, "{members}");
    control_plane.etcdctl(&["member", "remove", id])?;

    create_config_map(&control_plane)?;
    control_plane.kill_etcd()?;
    let read = ["get", "configmap", "colors", "--output=jsonpath={.data}"];
    let data = wait_until("a ConfigMap after the restart", TIMEOUT, || {
        Ok(control_plane.kubectl(&read).ok())
    })?;
    ensure!(data == r#"{"sky":"blue"}"#, "{data}");
    Ok(())
}

#[test]
#[ignore = "needs the lab's node: its kubelet runs the static pods of kubeadm"]
fn a_cluster_of_the_operator_is_an_external_etcd() -> Result<()> {
    let cluster = Cluster::start("external", json!({}))?;
    let control_plane = ControlPlane::with_external_etcd(&cluster)?;
    create_config_map(&control_plane)?;
    let key = "/registry/configmaps/default/colors";
    let keys = cluster.etcdctl(&["get", key, "--keys-only"])?;
    ensure!(keys.trim() == key, "the cluster has {keys:?}");
    Ok(())
}

fn create_config_map(control_plane: &ControlPlane) -> Result<()> {
    let create = ["create", "configmap", "colors", "--from-literal=sky=blue"];
    control_plane.kubectl(&create).map(drop)
}
