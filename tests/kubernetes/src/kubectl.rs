//! `kubectl` in the namespace of the operator.

use std::io::Write as _;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

/// Namespace in which `run.sh` has installed the operator.
pub const NAMESPACE: &str = "e2e";

/// Returns the output of `kubectl`; its error message becomes the error.
pub fn kubectl(arguments: &[&str]) -> Result<String> {
    kubectl_with_input(arguments, "")
}

/// Applies an object, in its own namespace if it names one.
pub fn apply(object: &Value) -> Result<()> {
    apply_with(&[], object)
}

/// Applies an object on the API server, as GitOps tools do. Its fields replace those that other clients have set.
pub fn apply_server_side(object: &Value) -> Result<()> {
    apply_with(&["--server-side", "--force-conflicts"], object)
}

fn apply_with(flags: &[&str], object: &Value) -> Result<()> {
    let namespace = object["metadata"]["namespace"].as_str();
    let namespace = format!("--namespace={}", namespace.unwrap_or(NAMESPACE));
    let command = ["apply", &namespace, "--filename=-"];
    kubectl_with_input(&[&command[..], flags].concat(), &object.to_string()).map(drop)
}

/// Copies the current data of a Secret into one that belongs to the user.
pub fn copy_secret(from: &str, to: &str) -> Result<()> {
    let data = get(&format!("secret/{from}"))?["data"].clone();
    let metadata = json!({ "name": to });
    apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data }))
}

/// Returns an object, such as `pod/orders-0`, or a list of objects, such as `pods`.
pub fn get(name: &str) -> Result<Value> {
    find(name)?.with_context(|| format!("there is no {name}"))
}

pub fn find(name: &str) -> Result<Option<Value>> {
    let text = kubectl(&["get", name, "--ignore-not-found", "--output=json"])?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    let object = serde_json::from_str(&text).with_context(|| format!("{name} as JSON"))?;
    Ok(Some(object))
}

/// Waits for a condition of an object in the syntax of `kubectl wait --for`, such as `condition=Ready`.
pub fn wait(object: &str, condition: &str, timeout: Duration) -> Result<()> {
    let timeout = format!("--timeout={}s", timeout.as_secs());
    kubectl(&["wait", object, &format!("--for={condition}"), &timeout]).map(drop)
}

/// Returns the address at which clients outside of Kubernetes reach the ports of the node.
pub fn node_address() -> Result<String> {
    let path = "{.items[0].status.addresses[?(@.type=='InternalIP')].address}";
    let addresses = kubectl(&["get", "nodes", &format!("--output=jsonpath={path}")])?;
    // A dual-stack node has one of each family.
    let first = addresses.split_whitespace().next();
    Ok(first.context("the node has no address")?.to_owned())
}

/// Returns an IP address in the form for URLs: one of IPv6 has brackets there.
pub(crate) fn url_host(address: &str) -> String {
    if address.contains(':') {
        format!("[{address}]")
    } else {
        address.to_owned()
    }
}

/// Returns the kubeconfig of the Kubernetes under test. KUBECONFIG is not used, since it can name a production cluster.
pub(crate) fn kubeconfig() -> Result<String> {
    std::env::var("E2E_KUBECONFIG")
        .context("E2E_KUBECONFIG names no kubeconfig: these cases are started by `make e2e`")
}

/// Returns the output of `kubectl metastore`; its error message becomes the error. Flags of kubectl follow the name of
/// a plugin.
pub fn plugin(arguments: &[&str]) -> Result<String> {
    output_or_error(
        &format!("metastore {}", arguments.join(" ")),
        &run_plugin(arguments)?,
    )
}

pub fn plugin_warnings(arguments: &[&str]) -> Result<String> {
    Ok(String::from_utf8_lossy(&run_plugin(arguments)?.stderr).into_owned())
}

fn run_plugin(arguments: &[&str]) -> Result<Output> {
    Command::new("kubectl")
        .arg("metastore")
        .args(arguments)
        .args(["--kubeconfig", &kubeconfig()?, "--namespace", NAMESPACE])
        .output()
        .context("starting kubectl")
}

/// Like [`kubectl`], with `input` as its standard input.
pub(crate) fn kubectl_with_input(arguments: &[&str], input: &str) -> Result<String> {
    let mut child = Command::new("kubectl")
        .args(["--kubeconfig", &kubeconfig()?, "--namespace", NAMESPACE])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("starting kubectl")?;
    child
        .stdin
        .take()
        .context("kubectl's input")?
        .write_all(input.as_bytes())?;
    output_or_error(&arguments.join(" "), &child.wait_with_output()?)
}

fn output_or_error(arguments: &str, output: &Output) -> Result<String> {
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("kubectl {arguments}: {}", stderr.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
