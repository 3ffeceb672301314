//! Faults of the lab's node. They are not possible on other Kubernetes clusters, so cases that need them are marked
//! with `#[ignore]`, and `run.sh` includes them only in the lab.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::kubectl::{NAMESPACE, apply, get, kubectl};
use crate::{SHORT_TIMEOUT, wait_until};

/// A suspended kubelet. It continues when this is dropped.
pub struct PausedKubelet(());

impl PausedKubelet {
    pub fn pause() -> Result<Self> {
        lab("daemon.sh", &["pause", "kubelet"])?;
        Ok(Self(()))
    }
}

impl Drop for PausedKubelet {
    fn drop(&mut self) {
        if let Err(error) = lab("daemon.sh", &["continue", "kubelet"]) {
            eprintln!("the kubelet does not go on: {error}");
        }
    }
}

/// Kills the API server, starts it again after this time, and waits until it is ready. Then it
/// restarts the daemons that a pod needs to get ready and to be found. Left alone, they can work
/// with outdated objects for minutes, because their watches return after random delays.
pub fn interrupt_api_server(duration: Duration) -> Result<()> {
    lab("daemon.sh", &["kill", "kube-apiserver"])?;
    sleep(duration);
    lab("daemon.sh", &["start", "kube-apiserver"])?;
    wait_until("a ready API server", SHORT_TIMEOUT, || {
        Ok(kubectl(&["get", "--raw=/readyz"]).ok().map(drop))
    })?;

    for daemon in [
        "kube-controller-manager",
        "kube-scheduler",
        "coredns",
        "kubelet",
    ] {
        lab("daemon.sh", &["kill", daemon])?;
        lab("daemon.sh", &["start", daemon])?;
    }
    Ok(())
}

/// A network partition between two pods. It ends when this is dropped.
pub struct NetworkPartition {
    /// Source and destination addresses of the dropped packets.
    routes: [(String, String); 2],
}

impl NetworkPartition {
    /// Blocks the traffic between two pods in both directions.
    pub fn between(one: &str, other: &str) -> Result<Self> {
        let (one, other) = (address(one)?, address(other)?);
        let routes = [(one.clone(), other.clone()), (other, one)];
        // Dropping this also removes the first rule if the second one cannot be added.
        let partition = Self { routes };
        partition.change("--insert")?;
        Ok(partition)
    }

    pub fn dropped_packets(&self) -> Result<u64> {
        let rules = self.firewall(&["--list", "FORWARD", "--numeric", "--verbose", "--exact"])?;
        let mut dropped = 0;
        for rule in rules.lines() {
            // Packets, bytes, target, protocol, options, in, out, source, destination.
            let fields: Vec<_> = rule.split_whitespace().collect();
            let [packets, _, "DROP", .., from, to] = &fields[..] else {
                continue;
            };
            let is_blocked = |route: &(String, String)| route.0 == *from && route.1 == *to;
            if self.routes.iter().any(is_blocked) {
                dropped += packets.parse::<u64>()?;
            }
        }
        Ok(dropped)
    }

    fn change(&self, action: &str) -> Result<()> {
        for (from, to) in &self.routes {
            let route = ["--source", from, "--destination", to, "--jump", "DROP"];
            self.firewall(&[&[action, "FORWARD"][..], &route].concat())?;
        }
        Ok(())
    }

    fn firewall(&self, arguments: &[&str]) -> Result<String> {
        let is_ipv6 = self.routes[0].0.contains(':');
        let binary = if is_ipv6 { "ip6tables" } else { "iptables" };
        lab("node.sh", &[&[binary, "--wait"][..], arguments].concat())
    }
}

impl Drop for NetworkPartition {
    fn drop(&mut self) {
        if let Err(error) = self.change("--delete") {
            eprintln!("two pods stay apart: {error}");
        }
    }
}

/// Copies a PersistentVolume with its files, as a snapshot does. Returns the name of the copy, which is reserved for the
/// claim with this name.
pub fn copy_volume(volume: &str, claim: &str) -> Result<String> {
    let original = get(&format!("pv/{volume}"))?;
    let path = original["spec"]["local"]["path"].as_str();
    let path = path.context("the volume is no directory of the node")?;
    let (name, copied_path) = (format!("{volume}-copy"), format!("{path}-copy"));
    lab("node.sh", &["cp", "--archive", path, &copied_path])?;
    let mut spec = original["spec"].clone();
    spec["local"]["path"] = json!(copied_path);
    spec["claimRef"] = json!({ "namespace": NAMESPACE, "name": claim });
    let metadata = json!({ "name": name, "annotations": original["metadata"]["annotations"] });
    apply(
        &json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec }),
    )?;
    Ok(name)
}

/// Runs a shell script in the directory that is the volume of a member.
pub fn run_in_volume(member: &str, script: &str) -> Result<()> {
    let path = volume_path(member)?;
    lab("node.sh", &["env", "--chdir", &path, "sh", "-ec", script]).map(drop)
}

/// Returns the directory that is the volume of a member.
pub(crate) fn volume_path(member: &str) -> Result<String> {
    let claim = get(&format!("pvc/data-{member}"))?;
    let name = claim["spec"]["volumeName"].as_str();
    let volume = get(&format!("pv/{}", name.context("an unbound claim")?))?;
    let path = volume["spec"]["local"]["path"].as_str();
    let path = path.context("the volume is no directory of the node")?;
    Ok(path.to_owned())
}

/// Kills the process of a container with SIGKILL. The ID is in the pod's status.
pub(crate) fn kill_container(id: &str) -> Result<()> {
    let id = id.trim_start_matches("containerd://");
    let kill = ["tasks", "kill", "--signal", "SIGKILL", id];
    let command = [&["ctr", "--namespace", "k8s.io"][..], &kill].concat();
    lab("node.sh", &command).map(drop)
}

fn address(pod: &str) -> Result<String> {
    let pod = get(&format!("pod/{pod}"))?;
    let address = pod["status"]["podIP"].as_str();
    Ok(address.context("a pod without an address")?.to_owned())
}

/// Returns the output of one of the lab's scripts; its error message becomes the error.
pub(crate) fn lab(script: &str, arguments: &[&str]) -> Result<String> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/lab");
    let output = Command::new(format!("{directory}/{script}"))
        .args(arguments)
        .output()
        .with_context(|| format!("starting {script}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{script} {arguments:?}: {stderr}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
