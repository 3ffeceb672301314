//! `helm` in the namespace of the operator, and the operator's chart.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Deserializer, Value};

use crate::kubectl::{NAMESPACE, kubeconfig, kubectl};
use crate::node::lab;

/// The operator's chart.
const CHART: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../charts/metastore-operator"
);
/// Name of its release, which `run.sh` has installed, and thus of the operator's Deployment and Lease.
pub const OPERATOR: &str = "metastore-operator";

/// Returns the output of `helm`; its error message becomes the error.
pub fn helm(arguments: &[&str]) -> Result<String> {
    let output = Command::new("helm")
        .args(["--kubeconfig", &kubeconfig()?, "--namespace", NAMESPACE])
        .args(arguments)
        .output()
        .context("starting helm")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "helm {arguments:?}: {stderr}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs shell commands in the project's directory and the network of the lab's node, and fails if one of them does.
/// Helm installs into `namespace`, from a registry without TLS, and leaves the CRDs to the release that owns them.
pub fn run_in_node(commands: &str, namespace: &str) -> Result<()> {
    let helm = r#"helm() {
        case "$1 $2" in
          "install metastore-operator") command helm "$@" --plain-http --set=crds.create=false ;;
          install*) command helm "$@" --plain-http ;;
          *) command helm "$@" ;;
        esac
    }"#;
    let shell = [
        "env",
        concat!("--chdir=", env!("CARGO_MANIFEST_DIR"), "/../.."),
        &format!("KUBECONFIG={}", kubeconfig()?),
        &format!("HELM_NAMESPACE={namespace}"),
        "bash",
        "-euxo",
        "pipefail",
        "-c",
        &format!("{helm}\n{commands}"),
    ];
    lab("node.sh", &shell).map(drop)
}

/// Runs the commands of the operator's pages, and fails if one of them does.
pub fn run_pages() -> Result<()> {
    lab("pages.sh", &[]).map(drop)
}

/// Returns the objects in a template of the operator's chart, such as `rights.yaml`.
pub fn render(template: &str, extra_flags: &[&str]) -> Result<Vec<Value>> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join(template);
    let show = format!("--show-only=templates/{template}");
    let command = ["template", OPERATOR, CHART, &show];
    std::fs::write(&file, helm(&[&command[..], extra_flags].concat())?)?;
    let file = format!("--filename={}", file.display());
    let json = kubectl(&["create", "--dry-run=client", "--output=json", &file])?;

    let mut objects = Vec::new();
    for object in Deserializer::from_str(&json).into_iter::<Value>() {
        let mut object = object?;
        // kubectl prints several objects as a list.
        match object.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => objects.extend(items),
            _ => objects.push(object),
        }
    }
    Ok(objects)
}

/// Installs the operator, and waits until it runs.
pub fn install_operator(extra_flags: &[&str]) -> Result<()> {
    install_or_upgrade("install", CHART, extra_flags)
}

/// Changes values of the operator's release, and waits until the operator runs with them.
pub fn upgrade_operator(extra_flags: &[&str]) -> Result<()> {
    install_or_upgrade("upgrade", CHART, extra_flags)
}

pub(crate) fn install_or_upgrade(verb: &str, chart: &str, extra_flags: &[&str]) -> Result<()> {
    let command = [verb, OPERATOR, chart, "--wait", "--timeout=5m"];
    helm(&[&command[..], extra_flags].concat()).map(drop)
}
