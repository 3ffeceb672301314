//! Operators that are started and stopped. Other clusters are not managed in the meantime, so cases that use this run
//! alone.

use anyhow::{Context as _, Result};

use crate::helm::{OPERATOR, helm, install_operator, upgrade_operator};
use crate::kubectl::{get, kubectl};
use crate::{SHORT_TIMEOUT, wait_until};

/// A stopped operator. It is started again when this is dropped.
pub struct StoppedOperator(());

impl StoppedOperator {
    /// Stops the operator, and waits until it has exited.
    pub fn stop() -> Result<Self> {
        let stopped = Self(());
        scale(0)?;
        wait_until_stopped()?;
        Ok(stopped)
    }
}

impl Drop for StoppedOperator {
    fn drop(&mut self) {
        log_failure(scale(1));
    }
}

/// The uninstalled chart of the operator. It is installed again when this is dropped.
pub struct UninstalledChart(());

impl UninstalledChart {
    /// Uninstalls the chart, and waits until the operator has exited.
    pub fn uninstall() -> Result<Self> {
        let uninstalled = Self(());
        uninstall()?;
        Ok(uninstalled)
    }
}

impl Drop for UninstalledChart {
    fn drop(&mut self) {
        // A case may have installed another version of the chart.
        log_failure(uninstall().and_then(|()| install_operator(&[])));
    }
}

fn uninstall() -> Result<()> {
    helm(&["uninstall", OPERATOR, "--ignore-not-found", "--wait"])?;
    wait_until_stopped()
}

/// The operator may read nodes until this is dropped.
pub struct NodeWatch(());

impl NodeWatch {
    /// Sets `watchNodes` in the chart, and waits until no operator without it is left.
    pub fn enable() -> Result<Self> {
        let watch = Self(());
        set_node_watch(true)?;
        Ok(watch)
    }
}

impl Drop for NodeWatch {
    fn drop(&mut self) {
        log_failure(set_node_watch(false));
    }
}

fn set_node_watch(is_enabled: bool) -> Result<()> {
    // Other cases scale the Deployment, and thereby own its `replicas`.
    let value = format!("--set=watchNodes={is_enabled},replicas=1");
    upgrade_operator(&["--reuse-values", &value])?;
    let operators = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    wait_until("the end of the former operators", SHORT_TIMEOUT, || {
        let running = "--field-selector=status.phase=Running";
        let pods = kubectl(&["get", "pods", &operators, running, "--output=name"])?;
        Ok((pods.lines().count() == 1).then_some(()))
    })
}

/// Two operators run until this is dropped.
pub struct TwoOperators(());

impl TwoOperators {
    /// Starts a second operator, which waits for the first to fail.
    pub fn start() -> Result<Self> {
        let operators = Self(());
        scale(2)?;
        let deployment = format!("deployment/{OPERATOR}");
        kubectl(&["rollout", "status", &deployment, "--timeout=120s"])?;
        Ok(operators)
    }

    /// Kills the active operator, and waits until another one has acquired the lease.
    pub fn kill_leader(&self) -> Result<()> {
        let former = holder()?;
        let (force, immediately) = ("--force", "--grace-period=0");
        kubectl(&["delete", "pod", &former, force, immediately, "--wait=false"])?;
        wait_until(
            &format!("an operator after {former}"),
            SHORT_TIMEOUT,
            || {
                let holder = holder()?;
                Ok((!holder.is_empty() && holder != former).then_some(()))
            },
        )
    }
}

impl Drop for TwoOperators {
    fn drop(&mut self) {
        log_failure(scale(1));
    }
}

/// Failpoints at which the operator exits. They are removed when this is dropped.
pub struct Failpoints(Vec<String>);

impl Failpoints {
    /// Lets the operator exit once at each failpoint, such as `before-Scale` (operator/src/failpoint.rs).
    pub fn set(names: Vec<String>) -> Result<Self> {
        let stopped = StoppedOperator::stop()?;
        let failpoints = Self(names);
        set_failpoints(&format!("={}", failpoints.0.join(",")))?;
        drop(stopped);
        Ok(failpoints)
    }

    /// Returns the failpoints at which the operator has not exited yet.
    pub fn remaining(&self) -> Result<Vec<&String>> {
        let deployment = format!("deployment/{OPERATOR}");
        let logs = ["logs", &deployment];
        // Returns an error if its container was not restarted.
        let former = kubectl(&[&logs[..], &["--previous"]].concat()).unwrap_or_default();
        let output = former + &kubectl(&logs)?;
        let is_remaining = |name: &&String| !output.contains(&format!(r#""place":"{name}""#));
        Ok(self.0.iter().filter(is_remaining).collect())
    }
}

impl Drop for Failpoints {
    fn drop(&mut self) {
        log_failure(set_failpoints("-"));
    }
}

/// `change` follows the variable's name, in the syntax of `kubectl set env`.
fn set_failpoints(change: &str) -> Result<()> {
    let change = format!("METASTORE_FAILPOINTS{change}");
    kubectl(&["set", "env", &format!("deployment/{OPERATOR}"), &change]).map(drop)
}

/// Returns the pod of the active operator; an empty string while the lease has no holder.
fn holder() -> Result<String> {
    let lease = get(&format!("lease/{OPERATOR}"))?;
    let holder = lease["spec"]["holderIdentity"].as_str();
    Ok(holder.unwrap_or_default().to_owned())
}

fn log_failure(result: Result<()>) {
    if let Err(error) = result {
        eprintln!("the operator does not return: {error:#}");
    }
}

fn wait_until_stopped() -> Result<()> {
    let operators = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    kubectl(&["wait", "pod", &operators, "--for=delete", "--timeout=120s"])
        .map(drop)
        .context("an operator is still there")
}

fn scale(operators: u32) -> Result<()> {
    let replicas = format!("--replicas={operators}");
    kubectl(&["scale", &format!("deployment/{OPERATOR}"), &replicas]).map(drop)
}
