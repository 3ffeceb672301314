//! Finds the pods in which `kubectl exec` works, before the subcommand `top` uses one of them.
//!
//! Kubernetes still reports the pod of a dead node as running. So only a probe, which runs a
//! harmless command in the pod, shows whether the pod can be used.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use metastore_plan::names::MEMBER_CONTAINER;
use tokio::process::Command;
use tokio::time::{Instant, timeout_at};

use crate::common_arguments::KubeArgs;

const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the other probes may still take after one has succeeded.
const GRACE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns a kubectl command with the same kubeconfig, context and namespace as this plugin.
pub(crate) fn kubectl(target: &KubeArgs, namespace: &str) -> Command {
    let mut kubectl = Command::new("kubectl");
    kubectl.args(["--namespace", namespace]);
    if let Some(context) = &target.context {
        kubectl.args(["--context", context]);
    }
    if let Some(file) = &target.kubeconfig {
        kubectl.arg("--kubeconfig").arg(file);
    }
    kubectl
}

/// Runs a command without effect in the pod of a member. The error has the message of kubectl.
pub(crate) async fn probe(mut kubectl: Command, pod: String) -> anyhow::Result<()> {
    kubectl
        .args(["exec", &pod, "--container", MEMBER_CONTAINER])
        .args(["--", "metastore", "--version"])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = kubectl.output().await.context("failed to start kubectl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", error.trim());
    Ok(())
}

/// Runs probes concurrently, and returns their results in the same order. A probe that has not
/// finished in time is cancelled, and its result is an error.
pub(crate) async fn run_probes(
    probes: impl Iterator<Item = impl Future<Output = anyhow::Result<()>>>,
) -> Vec<anyhow::Result<()>> {
    let numbered = probes
        .enumerate()
        .map(|(index, probe)| async move { (index, probe.await) });
    let mut running: FuturesUnordered<_> = numbered.collect();
    let mut results = Vec::new();
    results.resize_with(running.len(), || Err(anyhow!("no response")));

    let mut deadline = Instant::now() + PROBE_TIMEOUT;
    while let Ok(Some((index, result))) = timeout_at(deadline, running.next()).await {
        if result.is_ok() {
            deadline = deadline.min(Instant::now() + GRACE_TIMEOUT);
        }
        results[index] = result;
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the results and the duration of probes that take these seconds. One that takes none
    /// fails.
    async fn run(seconds: [u64; 3]) -> (String, u64) {
        let probe = async |seconds| {
            ensure!(seconds > 0, "refused");
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(())
        };
        let started = Instant::now();
        let results = run_probes(seconds.into_iter().map(probe)).await.into_iter();
        let texts: Vec<_> = results
            .map(|result| result.map_or_else(|error| error.to_string(), |()| "ok".into()))
            .collect();
        (texts.join(", "), started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_pod_is_awaited_only_briefly_if_another_responds() {
        assert_eq!(run([600, 2, 1]).await, ("no response, ok, ok".into(), 4));
        assert_eq!(run([0, 20, 21]).await, ("refused, ok, ok".into(), 21));
        let failures = "refused, no response, refused";
        assert_eq!(run([0, 600, 0]).await, (failures.into(), 30));
    }
}
